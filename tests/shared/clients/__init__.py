"""Call the clients of all APIs from one test: threads, asyncio, uvloop and gevent."""
