"""An application with the default settings of librdkafka. `runbooks.ts` describes its output."""

import itertools
import os
import sys
import threading
import time
import traceback

from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AdminClient

PAUSE_S = 0.02
ADMIN_PAUSE_S = 0.5
SERVERS = {"bootstrap.servers": sys.argv[1]}
TOPIC = sys.argv[2]


def say(line):
    os.write(1, (line.replace("\n", " ") + "\n").encode())


def delivered(error, message):
    say(f"failed {error}" if error else f"acknowledged {message.value().decode()}")


def produce():
    producer = Producer(SERVERS)
    for number in itertools.count():
        producer.produce(TOPIC, key=str(number), value=str(number), on_delivery=delivered)
        producer.poll(0)
        time.sleep(PAUSE_S)


def administer():
    admin = AdminClient(SERVERS)
    while True:
        try:
            admin.list_topics(TOPIC, timeout=5)
            groups = admin.list_consumer_groups(request_timeout=5).result()
            if not groups.errors and any(each.group_id == TOPIC for each in groups.valid):
                say("listed")
        except KafkaException as error:
            say(f"failed {error}")
        time.sleep(ADMIN_PAUSE_S)


def crash(failure):
    traceback.print_exception(failure.exc_value)
    os._exit(1)


threading.excepthook = crash
for work in (produce, administer):
    threading.Thread(target=work, daemon=True).start()
consumer = Consumer({**SERVERS, "group.id": TOPIC, "auto.offset.reset": "earliest"})
consumer.subscribe([TOPIC])
while True:
    message = consumer.poll(1)
    if message is not None:
        say(f"failed {message.error()}" if message.error() else f"read {message.value().decode()}")
