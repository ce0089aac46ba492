// A program that uses redislock and its own versions of hiredis and Lua.
//
//   own_libraries SOCKET
#include <hiredis/hiredis.h>

#include <iostream>
#include <lua.hpp>
#include <redislock/client.hpp>

namespace {

void use_redislock(const std::string& url) {
    const auto client = redislock::client::open(url);
    if (!client || !client->init("alice", 100)) return;
    if (const auto paid = client->withdraw_lua("alice", 30)) std::cout << *paid.receipt()->balance << '\n';
}

void use_hiredis(const char* socket) {
    redisContext* context = redisConnectUnix(socket);
    auto* reply = static_cast<redisReply*>(redisCommand(context, "ECHO hiredis"));
    std::cout << reply->str << '\n';
    freeReplyObject(reply);
    redisFree(context);
}

void use_lua() {
    lua_State* state = luaL_newstate();
    luaL_openlibs(state);
    if (luaL_dostring(state, "return _VERSION") == 0) std::cout << lua_tostring(state, -1) << '\n';
    lua_close(state);
}

}  // namespace

int main(int count, char** arguments) {
    if (count != 2) return 2;
    use_redislock(std::string("unix://") + arguments[1]);  // with the bundled hiredis
    use_redislock("memory://");                            // with the bundled Lua
    use_hiredis(arguments[1]);
    use_lua();
}
