// Asks the Sentinels for their epochs after an announcement, which has none.
//
// This is no round of the locator: an answer must neither change the master, nor delay a round that may.
#pragma once

#include <functional>
#include <string_view>
#include <vector>

#include "engine/cluster/sentinel_list.hpp"

namespace redislock::engine {

class epoch_survey final : private reply_listener, private timer {
public:
    using answer_handler = std::function<void(const sentinel_answer& answer, nanos asked_at)>;

    epoch_survey(engine::loop& loop, answer_handler on_answer)
        : loop_(loop), on_answer_(std::move(on_answer)) {}

    /// Gives up the questions of an earlier call. A Sentinel that does not answer soon is not asked again.
    void ask(const std::vector<server_backend*>& sentinels, std::string_view service);

private:
    struct question {
        server_backend* sentinel;
        request_ptr request;
    };

    void on_complete(pending_request& request) override;
    void on_timer() override { give_up(); }
    void give_up();

    engine::loop& loop_;
    const answer_handler on_answer_;
    std::vector<question> open_;
};

}  // namespace redislock::engine
