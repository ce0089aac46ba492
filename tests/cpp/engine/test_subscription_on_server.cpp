// Subscriptions on a real redis-server, if it is on the PATH: RESP2 and RESP3, ACL, CLIENT KILL, and a server
// that is started later than the client.
#include <gtest/gtest.h>

#include <fcntl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <cstdlib>
#include <memory>
#include <sstream>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "engine/drivers/reactor.hpp"
#include "engine/operations/operation.hpp"
#include "scripted_peer.hpp"

#if defined(__linux__)
#include <sys/prctl.h>
#endif
#include "long_limit.hpp"

namespace redislock::engine {
namespace {

// A redis-server on a unix socket in a temporary folder, without persistence.
class temporary_server {
public:
    temporary_server() {
        char name[] = "/tmp/redislock-server-XXXXXX";
        folder_ = mkdtemp(name);
    }
    temporary_server(const temporary_server&) = delete;
    temporary_server& operator=(const temporary_server&) = delete;
    ~temporary_server() {
        stop();
        unlink(socket().c_str());
        rmdir(folder_.c_str());
    }
    std::string socket() const { return folder_ + "/s"; }
    std::string url() const { return "unix://" + socket(); }

    static bool is_installed() {
        int status = -1;
        const pid_t child = run({"redis-server", "--version"});
        return child > 0 && waitpid(child, &status, 0) == child && WIFEXITED(status) &&
               WEXITSTATUS(status) != not_found;
    }
    void start(std::vector<std::string> options = {}) {
        std::vector<std::string> arguments{"redis-server", "--port", "0", "--unixsocket", socket(),   "--dir",
                                           folder_,        "--save", "",  "--logfile",    "/dev/null"};
        // Since version 7.2, Redis refuses a locale that is not installed.
        arguments.insert(arguments.begin(), {"env", "LC_ALL=C"});
        arguments.insert(arguments.end(), options.begin(), options.end());
        pid_ = run(std::move(arguments));
        ASSERT_GT(pid_, 0);
    }
    void stop() {
        if (pid_ <= 0) return;
        kill(pid_, SIGKILL);
        waitpid(pid_, nullptr, 0);
        pid_ = -1;
    }

private:
    static constexpr int not_found = 127;

    static pid_t run(std::vector<std::string> arguments) {
        std::vector<char*> argv;
        argv.reserve(arguments.size() + 1);
        for (auto& each : arguments) argv.push_back(each.data());
        argv.push_back(nullptr);
        const pid_t child = fork();
        if (child != 0) return child;
#if defined(__linux__)
        prctl(PR_SET_PDEATHSIG, SIGKILL);
#endif
        const int dev_null = open("/dev/null", O_WRONLY);
        dup2(dev_null, STDOUT_FILENO);
        dup2(dev_null, STDERR_FILENO);
        execvp(argv.front(), argv.data());
        _exit(not_found);
    }

    std::string folder_;
    pid_t pid_ = -1;
};

class counting_subscriber final : public subscriber {
public:
    void on_message(std::string_view payload) override { messages.emplace_back(payload); }
    void on_subscribed() override { ++subscribed; }
    void on_unsubscribed(const error& error) override { errors.push_back(error.code); }

    std::vector<std::string> messages;
    int subscribed = 0;
    std::vector<errc> errors;
};

// Sends one command on the shared connection.
class command final : public operation_of<std::string> {
public:
    explicit command(std::string command_line)
        : operation_of(long_limit, intent::begin), command_line_(std::move(command_line)) {}

private:
    task<result<std::string>> body(context& ctx) override {
        auto request = ctx.make_request();
        request->batch.policy = resend::read;
        std::vector<std::string> arguments;
        std::istringstream stream(command_line_);
        for (std::string argument; stream >> argument;) arguments.push_back(argument);
        request->batch.commands.begin(arguments.size());
        for (const auto& each : arguments) request->batch.commands.argument(std::string_view(each));
        auto replies = co_await ctx.send(std::move(request));
        if (!replies) co_return std::move(replies.error());
        co_return (*replies)[0].is_failure() ? "failed: " + (*replies)[0].text : std::string("done");
    }

    std::string command_line_;
};

std::unique_ptr<reactor> make_reactor(const std::string& url) {
    return std::move(*reactor::make(make_backend_factory(url)));
}

class subscriptions_on_a_server : public testing::Test {
protected:
    void SetUp() override {
        if (!temporary_server::is_installed()) GTEST_SKIP() << "there is no redis-server on the PATH";
    }
    template <class Condition>
    static bool wait_for(reactor& core, const Condition& condition) {
        const nanos until = monotonic_now() + long_limit;
        while (!condition() && monotonic_now() < until) {
            core.pump(100 * millisecond);
            core.take_finished();
        }
        return condition();
    }
    static bool uses_resp2(reactor& core) {
        const auto log = core.loop().take_log();
        return std::ranges::any_of(log,
                                   [](const log_record& each) { return each.text.ends_with("using RESP2"); });
    }
    static void run(reactor& core, const std::string& command_line) {
        auto operation = std::make_shared<command>(command_line);
        core.submit(operation);
        ASSERT_TRUE(wait_for(core, [&] { return operation->finished(); }));
        ASSERT_TRUE(operation->outcome()) << operation->outcome().error().message;
        ASSERT_EQ(*operation->outcome(), "done") << command_line;
    }

    temporary_server server_;
    counting_subscriber subscriber_;
};

TEST_F(subscriptions_on_a_server, messages_are_delivered_with_resp2_and_resp3_and_after_client_kill) {
    for (const bool resp2 : {false, true}) {
        subscriber_ = {};
        const auto core = make_reactor(server_.url());
        const auto subscription = core->server().subscribe("ch", subscriber_);
        ASSERT_TRUE(wait_for(*core, [&] { return !subscriber_.errors.empty(); }))
            << "the server is not running yet";
        if (resp2) server_.start({"--rename-command", "HELLO", ""});
        else server_.start();
        ASSERT_TRUE(wait_for(*core, [&] { return subscriber_.subscribed == 1; }));
        EXPECT_EQ(uses_resp2(*core), resp2);
        run(*core, "PUBLISH ch one");
        run(*core, "PUBLISH other two");
        run(*core, "CLIENT KILL TYPE pubsub");
        ASSERT_TRUE(wait_for(*core, [&] { return subscriber_.subscribed == 2; }));
        run(*core, "PUBLISH ch three");
        ASSERT_TRUE(wait_for(*core, [&] { return subscriber_.messages.size() == 2; }));
        EXPECT_EQ(subscriber_.messages, (std::vector<std::string>{"one", "three"}));
        server_.stop();
        unlink(server_.socket().c_str());
    }
}

TEST_F(subscriptions_on_a_server, subscription_starts_when_the_acl_allows_it) {
    server_.start();
    const auto owner = make_reactor(server_.url());
    counting_subscriber owner_subscriber;
    const auto first = owner->server().subscribe("ch", owner_subscriber);
    ASSERT_TRUE(wait_for(*owner, [&] { return owner_subscriber.subscribed == 1; }));
    run(*owner, "ACL SETUSER guest on >word +@all ~* resetchannels");
    const auto guest = make_reactor(server_.url() + "?username=guest&password=word");
    const auto subscription = guest->server().subscribe("ch", subscriber_);
    ASSERT_TRUE(wait_for(*guest, [&] { return !subscriber_.errors.empty(); }));
    EXPECT_EQ(subscriber_.errors.front(), errc::no_permission);
    EXPECT_EQ(subscriber_.subscribed, 0);
    run(*owner, "ACL SETUSER guest &ch");
    ASSERT_TRUE(wait_for(*guest, [&] { return subscriber_.subscribed == 1; }));
    run(*owner, "PUBLISH ch hello");
    ASSERT_TRUE(wait_for(*guest, [&] { return subscriber_.messages.size() == 1; }));
}

}  // namespace
}  // namespace redislock::engine
