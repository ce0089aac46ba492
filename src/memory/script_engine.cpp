#include "memory/script_engine.hpp"

#include <algorithm>
#include <cstdlib>

#include "memory/decimals.hpp"
#include "memory/replies.hpp"
#include "memory/script_library.hpp"
#include "memory/script_values.hpp"
#include "memory/state.hpp"

namespace redislock::memory {
namespace {

// How often the time limit is checked. This many instructions take well below 1 ms.
constexpr int instructions_between_checks = 100'000;
constexpr std::string_view out_of_memory = "ERR not enough memory for this script";

void push_list(lua_State* lua, script_engine::strings strings) {
    lua_createtable(lua, static_cast<int>(strings.size()), 0);
    for (std::size_t i = 0; i < strings.size(); ++i) {
        push_string(lua, strings[i]);
        lua_rawseti(lua, -2, static_cast<int>(i + 1));
    }
}

// The error message for the value that locate_error returned.
std::string describe_error(lua_State* lua, std::string_view sha1) {
    const int error = lua_gettop(lua);
    // If memory ran out, Lua could not call locate_error.
    if (!lua_istable(lua, error)) {
        return lua_isstring(lua, error) != 0 ? "ERR " + std::string(string_at(lua, error))
                                             : "ERR unknown error";
    }
    lua_getfield(lua, error, "err");
    lua_getfield(lua, error, "source");
    lua_getfield(lua, error, "line");
    std::string text(string_at(lua, error + 1));
    text.append(" script: ").append(sha1).append(", on ").append(string_at(lua, error + 2));
    return text.append(":").append(string_at(lua, error + 3)).append(".");
}

}  // namespace

struct script_engine::interpreter {
    explicit interpreter(state& server) : context{server, nullptr, {}}, limits(server.limits) {}
    interpreter(const interpreter&) = delete;
    interpreter& operator=(const interpreter&) = delete;
    ~interpreter() {
        if (lua != nullptr) lua_close(lua);
    }

    // Arguments and results of a function that runs as a protected call and must not throw C++ exceptions.
    struct script_job {
        interpreter& owner;
        std::string_view sha1;
        std::string_view body;
        strings keys;
        strings arguments;
        int function = LUA_NOREF;
        wire::reply reply;
    };

    static interpreter& of(lua_State* lua) noexcept {
        void* owner = nullptr;
        lua_getallocf(lua, &owner);
        return *static_cast<interpreter*>(owner);
    }
    static void* allocate(void* owner, void* block, std::size_t old_size, std::size_t new_size);
    static void check_time(lua_State* lua, lua_Debug* activation);
    static int open(lua_State* lua);
    static int compile(lua_State* lua);
    static int execute(lua_State* lua);
    bool run_protected(lua_CFunction function, script_job& job) const;

    script_context context;
    script_limits limits;
    std::size_t used_memory = 0;
    nanos deadline = never;   // of the running script
    string_map<int> scripts;  // references to the compiled functions, by SHA-1
    lua_State* lua = nullptr;
};

void* script_engine::interpreter::allocate(void* owner, void* block, std::size_t old_size,
                                           std::size_t new_size) {
    auto& self = *static_cast<interpreter*>(owner);
    const std::size_t available = self.limits.memory - std::min(self.used_memory, self.limits.memory);
    if (new_size > old_size && new_size - old_size > available) return nullptr;
    if (new_size == 0) std::free(block);
    void* moved = new_size == 0 ? nullptr : std::realloc(block, new_size);
    if (moved != nullptr || new_size == 0) self.used_memory = self.used_memory - old_size + new_size;
    return moved;
}

// A script can catch the error with pcall, so from now on each of its instructions raises the error again.
void script_engine::interpreter::check_time(lua_State* lua, lua_Debug* /*activation*/) {
    if (monotonic_now() < of(lua).deadline) return;
    lua_sethook(lua, check_time, LUA_MASKCOUNT, 1);
    luaL_error(lua, "the script exceeded the time limit and was stopped; it may have been applied partly");
}

int script_engine::interpreter::open(lua_State* lua) {
    open_script_library(lua, of(lua).context);
    return 0;
}

int script_engine::interpreter::compile(lua_State* lua) {
    auto& job = *static_cast<interpreter::script_job*>(lua_touserdata(lua, 1));
    // Reject bytecode, because Lua does not validate it.
    const bool is_text = !job.body.starts_with(LUA_SIGNATURE[0]);
    if (!is_text) {
        lua_pushliteral(lua, "user_script:1: unexpected symbol near 'char(27)'");
    } else if (luaL_loadbuffer(lua, job.body.data(), job.body.size(), "@user_script") == 0) {
        job.function = luaL_ref(lua, LUA_REGISTRYINDEX);
        return 0;
    }
    job.reply = make_error("ERR Error compiling script (new function): " + std::string(string_at(lua, -1)));
    return 0;
}

int script_engine::interpreter::execute(lua_State* lua) {
    auto& job = *static_cast<interpreter::script_job*>(lua_touserdata(lua, 1));
    push_list(lua, job.keys);
    set_script_global(lua, "KEYS");
    push_list(lua, job.arguments);
    set_script_global(lua, "ARGV");
    lua_pushcfunction(lua, locate_error);
    lua_rawgeti(lua, LUA_REGISTRYINDEX, job.function);
    job.owner.deadline = monotonic_now() + job.owner.limits.duration;
    lua_sethook(lua, check_time, LUA_MASKCOUNT, instructions_between_checks);
    const int failed = lua_pcall(lua, 0, 1, 2);  // the stack: job, locate_error, function
    lua_sethook(lua, nullptr, 0, 0);
    if (failed != 0) job.reply = make_error(describe_error(lua, job.sha1));
    else job.reply = to_reply(lua, 3);
    return 0;
}

bool script_engine::interpreter::run_protected(lua_CFunction function, script_job& job) const {
    const bool succeeded = lua_cpcall(lua, function, &job) == 0;
    lua_settop(lua, 0);
    // Lua 5.1 does not collect garbage if an allocation fails, so free memory for the next script.
    if (!succeeded || used_memory > limits.memory / 2) lua_gc(lua, LUA_GCCOLLECT, 0);
    return succeeded;
}

script_engine::script_engine(state& server) : interpreter_(std::make_unique<interpreter>(server)) {
    interpreter_->lua = lua_newstate(interpreter::allocate, interpreter_.get());
    if (interpreter_->lua == nullptr || lua_cpcall(interpreter_->lua, interpreter::open, nullptr) != 0) {
        throw std::bad_alloc();
    }
}

script_engine::~script_engine() = default;

bool script_engine::contains(std::string_view sha1) const { return interpreter_->scripts.contains(sha1); }

std::optional<wire::reply> script_engine::load(const std::string& sha1, std::string_view body) {
    if (contains(sha1)) return std::nullopt;
    interpreter::script_job job{*interpreter_, sha1, body, {}, {}, LUA_NOREF, {}};
    if (!interpreter_->run_protected(interpreter::compile, job)) return make_error(out_of_memory);
    if (job.function == LUA_NOREF) return std::move(job.reply);
    interpreter_->scripts.emplace(sha1, job.function);
    return std::nullopt;
}

wire::reply script_engine::run(client& client, std::string_view sha1, strings keys, strings arguments) {
    const c_locale_scope scope;
    interpreter_->context.client = &client;
    interpreter::script_job job{
        *interpreter_, sha1, {}, keys, arguments, interpreter_->scripts.find(sha1)->second, {}};
    if (!interpreter_->run_protected(interpreter::execute, job)) return make_error(out_of_memory);
    return std::move(job.reply);
}

}  // namespace redislock::memory
