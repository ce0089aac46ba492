// Converts the budgets that Python passes: accounts, stocks, quotas, tuples and dicts.
#pragma once

#include <utility>

#include "bindings/bindings.hpp"

namespace redislock::bindings {

using accounts::amounts;

/// Call this during the import, before the other functions.
void register_budgets();

/// Whether a budget is the limit of a buyer.
bool is_limit(py::handle budget);

bool is_mapping(const py::object& object);

/// The keys of an account or a stock.
account_keys to_keys(const accounts::client_state& client, const py::object& user);

/// `floor` applies to accounts.
accounts::budget to_budget(const accounts::client_state& client, const py::object& object, amount floor = 0);

/// A request, and its budgets as the caller has passed them, but in the order of the request.
struct passed_request {
    accounts::request request;
    py::list budgets;
};

/// `budgets` is one budget with `amount`, or a dict with an amount for each.
passed_request to_request(const accounts::client_state& client, amounts kind, const py::object& budgets,
                          const py::object& amount = py::none(), redislock::amount floor = 0);

/// `amount` is None, a dict, or one number.
accounts::charges to_charges(const accounts::client_state& client, const py::object& amount,
                             range one_number);

/// A `redislock.Result`. The budgets that the caller has `passed`, and their sources, are the keys of its
/// dicts, in the order of the receipt. If the receipt has other budgets, `stored` is a pair of these and
/// their sources; otherwise it is None. Defined in results.cpp.
py::object budget_result_as_object(const accounts::budget_receipt& receipt, const py::list& passed,
                                   const py::object& stored);

}  // namespace redislock::bindings
