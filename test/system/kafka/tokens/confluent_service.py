"""An application with librdkafka's built-in OIDC login. `services.ts` describes its input and output."""

import itertools
import os
import sys

from confluent_kafka import Consumer, KafkaError, Producer

PAUSE_S = 0.1
NAME, SERVERS, CA_FILE, TOKEN_URL, SECRET = sys.argv[1:]


def say(line):
    os.write(1, (line.replace("\n", " ") + "\n").encode())


def report(error):
    # The library also reports each lost connection, which is no failure.
    if error.fatal() or error.code() == KafkaError._AUTHENTICATION:
        say(f"failed {error}")


def delivered(error, message):
    say(f"failed {error}" if error else f"acknowledged {message.value().decode()}")


SETTINGS = {
    "client.id": NAME,
    "bootstrap.servers": SERVERS,
    "security.protocol": "SASL_SSL",
    "ssl.ca.location": CA_FILE,
    "sasl.mechanism": "OAUTHBEARER",
    "sasl.oauthbearer.method": "oidc",
    "sasl.oauthbearer.token.endpoint.url": TOKEN_URL,
    "sasl.oauthbearer.client.id": NAME,
    "sasl.oauthbearer.client.secret": SECRET,
    "error_cb": report,
}

producer = Producer({**SETTINGS, "enable.idempotence": True})
consumer = Consumer({**SETTINGS, "group.id": NAME, "auto.offset.reset": "earliest"})
consumer.subscribe([NAME])
for number in itertools.count():
    producer.produce(NAME, value=str(number), on_delivery=delivered)
    producer.poll(0)
    for message in consumer.consume(1_000, PAUSE_S):
        say(f"failed {message.error()}" if message.error() else f"read {message.value().decode()}")
