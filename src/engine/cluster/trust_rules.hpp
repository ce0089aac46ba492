// The four rules for what the client believes about a cluster. These functions change no state.
// guarantees-servers.md lists their exceptions and costs.
//
// The danger is a *former master*: a node that does not know that a replica has taken over. It acknowledges
// payments on old data, and discards them later. Redis decides between two masters by their *config epochs*,
// and so does the client.
//
// Each function `why_...` returns the reason for a refusal, and what ends the refusal. An empty text means
// that the rule does not refuse.
//
// In the timelines below, A begins as the master with epoch 1, and B and C are its replicas.
#pragma once

#include <optional>
#include <string>

#include "engine/cluster/cluster_view.hpp"
#include "engine/cluster/node_answer.hpp"

namespace redislock::engine {

/// Rule 1: slots never go back to a lower epoch, if the answering node does not know of the newer epoch.
///
/// 1. A and C are cut off. B takes over, with epoch 2. The client pays on B.
/// 2. B stops. A and C still name A, with epoch 1. The client refuses their answers.
/// 3. B returns, and A takes over from B, with epoch 3. The client pays on A.
/// 4. C has missed both takeovers, and names A with epoch 1. The client keeps epoch 3, and asks A, because a
///    backup may have been restored.
///
/// If a master restarts without its files, Redis lists it with the port 0. So that this rule still holds, its
/// slots get the listed epoch; see `cluster_view::with_known_addresses`.
std::string why_outdated(const cluster_view& view, const node_answer& answer, nanos now);
/// Rule 1 for MOVED, which shows no epoch: only a master's successor can give the slots back to this master.
/// Another `sender` may have missed the failover.
bool names_former_master(const cluster_view& view, node_number sender, node_number target);

/// Rule 2: a master at an address that is new for it waits for a confirmation. `master` is the node at the
/// address where the answer lists the master `id`. No value if the master need not wait.
///
/// 1. A stops. B takes over. Then all nodes stop. The client is idle, and misses this.
/// 2. A and C start with new addresses. A lists B and C as its replicas, but only C is connected. The client
///    waits, because B may have taken over.
/// 3. B starts, and A and C become its replicas. The client pays on B, which has all its replicas.
std::optional<missing_confirmation> check_confirmation(const cluster_view& view, const node_answer& answer,
                                                       node_number master, const std::string& id, nanos now);
std::string why_unconfirmed(const cluster_view& view, node_number master);

/// Rule 3: a removed node does not count, nor does another cluster, unless all known masters are gone.
///
/// 1. C is removed with CLUSTER FORGET, and becomes the master of another cluster. The client notes that C
///    was removed.
/// 2. A stalls. C claims all slots, at its known address. The client refuses C's answer.
/// 3. A and B are gone, and the URL's host name leads to C. The client pays on C, after 10 s without an
///    accepted answer, and without a master's successful reply to a caller.
std::string why_foreign(const cluster_view& view, const node_answer& answer, nanos now);
/// Whether `refused`, which rule 3 has refused, is a newer list of the same cluster as `accepted`. A node
/// that has forgotten all masters that the client knows looks like a node of another cluster. So the client
/// keeps such an answer, and uses it instead of a later one that lists this node but has lower epochs.
bool is_newer_in_same_cluster(const node_answer& refused, const node_answer& accepted);
/// Whether an address of the user (`cluster_view::is_users_address`) that rule 3 has refused is *due*: no
/// answer was accepted for so long that the answer from this address counts once all masters have failed.
bool is_users_address_due(const cluster_view& view, nanos now);

/// Rule 4: a connection must lead to the node that was listed at its address. `id` is that of the node which
/// the connection has reached; empty if that node belongs to no cluster.
///
/// 1. A stops. B takes over. The client pays on B.
/// 2. B stops. A starts at B's address, and still takes itself for the master. CLUSTER MYID shows A, so the
///    client sends only questions about the cluster to this address, and no payments.
/// 3. B starts at another address, and A and C become its replicas. The client pays on B.
std::string why_wrong_node(const cluster_view& view, node_number node, const std::string& id);

}  // namespace redislock::engine
