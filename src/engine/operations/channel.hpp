// Interfaces to a server: a `channel` carries requests, a `subscription` receives Pub/Sub messages. They are
// implemented for sockets and for memory://.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "engine/loop/pending_request.hpp"
#include "types/defaults.hpp"
#include "types/error.hpp"

namespace redislock::engine {

class backend;

class channel {
public:
    virtual ~channel() = default;

    /// Sends a request. Its listener may be notified of an error within this call.
    virtual void send(request_ptr request) = 0;

    /// Sends a request that undoes `earlier`. The server never runs it before `earlier`, even if `earlier`
    /// is delayed.
    virtual void send_after(request_ptr request, const pending_request& /*earlier*/) {
        send(std::move(request));
    }

    /// Call this if the caller timed out or was cancelled. A request that has not been sent is dropped. A
    /// request in flight remains in the queue until its replies have arrived, and the replies are discarded.
    virtual void abandon(pending_request& request, bool timed_out) = 0;

    /// Whether an exclusive channel can be given to another owner.
    virtual bool reusable() const noexcept = 0;

    /// The server of an exclusive channel.
    const backend* peer = nullptr;
    /// Whether this server is known to allow WAIT on this exclusive channel.
    bool allows_wait = false;

    /// The server of a request and the state of the connection, for messages: "waiting for redis://...".
    virtual std::string condition(const pending_request& request) const = 0;
    /// With the option `fail_fast`: why the last attempt to connect to the server of a request has failed.
    /// Empty if that attempt has not failed, or if there is a connection for the request.
    virtual std::string_view connect_failure(const pending_request& /*request*/) { return {}; }
};

/// Receives the messages of a subscription. Called in the loop's thread.
class subscriber {
public:
    virtual void on_message(std::string_view payload) = 0;
    /// Subscribed, for the first time or again. Messages published before this may have been missed.
    virtual void on_subscribed() = 0;
    /// The subscription was lost, or an attempt to subscribe failed. The next attempt follows automatically.
    virtual void on_unsubscribed(const error& reason) = 0;

protected:
    ~subscriber() = default;
};

/// A subscription to a Pub/Sub channel. It ends when this object is destroyed.
class subscription {
public:
    virtual ~subscription() = default;
};

/// Creates channels to one server, or to several that share the keys.
class backend {
public:
    virtual ~backend() = default;
    /// The channel for all operations that do not use WATCH.
    virtual channel& shared() = 0;
    /// The shared channel for changes that replicas must acknowledge, see `acks` in
    /// `pending_request::options`.
    virtual channel& replicated() { return shared(); }
    /// The server that has this key. Null if it is not known yet; then the next request on the shared channel
    /// finds it.
    virtual const backend* server_of(std::string_view /*key*/) { return this; }
    /// The servers that accept changes. Empty if they are not known yet.
    virtual std::vector<backend*> masters() { return {this}; }
    /// The known replicas of the masters of a cluster.
    virtual std::vector<backend*> replicas() { return {}; }
    /// Whether keys are distributed by hash slot, so that a script can only use keys of one slot.
    virtual bool has_slots() const noexcept { return false; }
    /// Whether the server is memory://, which replies as soon as a request is flushed.
    virtual bool is_in_memory() const noexcept { return false; }
    /// How often a replica has replaced a master since the start.
    virtual std::uint32_t failovers() const noexcept { return 0; }
    /// A channel for one operation at a time, for WATCH. It reaches the server that has `key`.
    virtual std::unique_ptr<channel> make_exclusive(std::string_view key) = 0;
    virtual std::unique_ptr<subscription> subscribe(std::string channel, subscriber& subscriber) = 0;
    /// The maximum number of exclusive channels in use.
    virtual std::uint32_t max_exclusive() const noexcept = 0;
    /// The maximum number of calls that retry on one key, see retry_lines.hpp.
    virtual std::uint32_t max_contenders() const noexcept { return defaults::max_contenders; }
    /// How many replicas must acknowledge a change, unless the operation has a number of its own. No value
    /// if the user has given none.
    virtual std::optional<std::uint32_t> default_acks() const noexcept { return std::nullopt; }
    /// How long to wait for the replicas' acknowledgements.
    virtual nanos acks_timeout() const noexcept { return second; }
    virtual std::string name() const = 0;
    /// Why the client refuses a node of its cluster at present, and what ends the refusal. Empty if the
    /// client refuses no node.
    virtual std::string refusal() const { return {}; }
};

}  // namespace redislock::engine
