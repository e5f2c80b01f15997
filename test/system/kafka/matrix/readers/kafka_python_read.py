import sys

import six

# The copy of six in kafka-python 2.0.2 does not load on Python 3.12.
sys.modules["kafka.vendor.six.moves"] = six.moves

from kafka import KafkaConsumer

group, *settings, servers = sys.argv[1:]
pairs = (setting.split("=") for setting in settings)
consumer = KafkaConsumer(
    "orders",
    bootstrap_servers=servers.split(","),
    group_id=group,
    client_id=group,
    auto_offset_reset="earliest",
    **{name: int(value) if value.isdigit() else value for name, value in pairs},
)
for message in consumer:
    print(message.value.decode(), flush=True)
