import json
import sys

import six

# The copy of six in kafka-python 2.0.2 does not load on Python 3.12.
sys.modules["kafka.vendor.six.moves"] = six.moves

from kafka import KafkaConsumer, KafkaProducer

servers = sys.argv[1].split(",")
# Version 2.0 does not retry by default.
producer = KafkaProducer(bootstrap_servers=servers, retries=100)
consumer = KafkaConsumer(
    "orders",
    bootstrap_servers=servers,
    group_id="copy",
    auto_offset_reset="earliest",
    value_deserializer=json.loads,
)
for message in consumer:
    print(message.value, flush=True)
    producer.send("copies", str(message.value).encode()).get()
