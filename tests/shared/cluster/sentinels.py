"""Starts single Sentinels, lets them fail over, and checks where a client pays."""

import time

from shared.timing.waiting import wait_until

import redislock
from redislock._tools.servers.group import read_info
from redislock._tools.servers.redis import HOST, send_command

SERVICE = "mymaster"


def has_subscriber(sentinel):
    return " sub=2" in send_command(sentinel.socket, "CLIENT LIST")


def start_sentinel(start_server, master, *settings, port=0, **config):
    lines = [f"monitor {SERVICE} {HOST} {master.port} 2", *settings]
    return start_server(port=port, config={"sentinel": lines, **config})


def url_of(*sentinels):
    return f"redis+sentinel://{','.join(f'{HOST}:{sentinel.port}' for sentinel in sentinels)}/{SERVICE}"


def port_of_master(sentinel):
    return int(send_command(sentinel.socket, f"SENTINEL GET-MASTER-ADDR-BY-NAME {SERVICE}")[1])


def fail_over(sentinel, successor):
    """Let one Sentinel promote the replica."""
    wait_until(lambda: send_command(sentinel.socket, f"SENTINEL FAILOVER {SERVICE}") == "OK", 60)
    wait_until(lambda: port_of_master(sentinel) == successor.port)


def make_replica(server, master):
    """Do at once what the Sentinels would do after some seconds."""
    send_command(server.socket, f"REPLICAOF {HOST} {master.port}")
    wait_until(lambda: read_info(server, "INFO replication")["master_link_status"] == "up")


def balance_on(server):
    with redislock.Client(server.url) as direct:
        return direct.balance("alice")


def pay_for(client, seconds):
    """Make payments of 1, and return their number."""
    payments, end = 0, time.monotonic() + seconds
    while time.monotonic() < end:
        assert client.withdraw("alice", 1)
        payments += 1
        time.sleep(0.02)
    return payments
