"""OpenStack Swift with its S3 door in one process on 127.0.0.1, for tests.

Usage: swift_server.py DIR MEMCACHED_PORT. Everything is below DIR. Prints "ready PORT".
The user is test:tester, its secret "testing".
"""

import os
import socket
import sys

import eventlet

eventlet.monkey_patch()

from swift.common import storage_policy, utils

home, cache_port = sys.argv[1:]
utils.SWIFT_CONF_FILE = f"{home}/swift.conf"


def write(name, text):
    with open(f"{home}/{name}", "w") as file:
        file.write(text)


write("swift.conf", """
[swift-hash]
swift_hash_path_suffix = tests
[storage-policy:0]
name = one
default = yes
""")
utils.validate_hash_conf()
storage_policy.reload_storage_policies()

from swift.common.ring import RingBuilder
from swift.common.wsgi import run_server


def listen():
    sock = socket.socket()
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    sock.bind(("127.0.0.1", 0))
    sock.listen(128)
    return sock


COMMON = f"""
[DEFAULT]
bind_ip = 127.0.0.1
swift_dir = {home}
devices = {home}/devices
mount_check = false
log_level = ERROR
"""
sockets = {}
for name in ("account", "container", "object"):
    sockets[name] = sock = listen()
    os.makedirs(f"{home}/devices/d1", exist_ok=True)
    builder = RingBuilder(6, 1, 1)
    port = sock.getsockname()[1]
    builder.add_dev({
        "region": 1, "zone": 1, "ip": "127.0.0.1", "port": port, "device": "d1", "weight": 1.0,
    })
    builder.rebalance()
    builder.get_ring().save(f"{home}/{name}.ring.gz")
    write(f"{name}.conf", COMMON + f"""
[pipeline:main]
pipeline = {name}-server
[app:{name}-server]
use = egg:swift#{name}
""")

sockets["proxy"] = listen()
write("proxy.conf", COMMON + f"""
[pipeline:main]
pipeline = catch_errors proxy-logging cache s3api tempauth slo dlo proxy-logging proxy-server
[app:proxy-server]
use = egg:swift#proxy
account_autocreate = true
[filter:catch_errors]
use = egg:swift#catch_errors
[filter:proxy-logging]
use = egg:swift#proxy_logging
[filter:cache]
use = egg:swift#memcache
memcache_servers = 127.0.0.1:{cache_port}
[filter:s3api]
use = egg:swift#s3api
location = us-east-1
[filter:tempauth]
use = egg:swift#tempauth
user_test_tester = testing .admin
[filter:slo]
use = egg:swift#slo
[filter:dlo]
use = egg:swift#dlo
""")

# What goes wrong is seen in the output, too.
utils.get_logger.console_handler4logger = {}
# Every server would begin with a loop of its own; here they share that of the thread.
make_hub = eventlet.hubs.use_hub
eventlet.hubs.use_hub = lambda hub=None: hasattr(eventlet.hubs._threadlocal, "hub") or make_hub(hub)
for name, sock in sockets.items():
    conf = {"__file__": f"{home}/{name}.conf"}
    eventlet.spawn(run_server, conf, utils.get_logger({}, name), sock, {"log_name": name})
print("ready", sockets["proxy"].getsockname()[1], flush=True)
while True:
    eventlet.sleep(3600)
