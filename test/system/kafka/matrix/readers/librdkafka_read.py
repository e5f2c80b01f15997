import sys

from confluent_kafka import Consumer

group, *settings, servers = sys.argv[1:]
consumer = Consumer(
    {
        "bootstrap.servers": servers,
        "group.id": group,
        "client.id": group,
        "auto.offset.reset": "earliest",
        **dict(setting.split("=") for setting in settings),
    }
)
consumer.subscribe(["orders"])
while True:
    message = consumer.poll()
    if message.error():
        print(message.error(), file=sys.stderr)
    else:
        print(message.value().decode(), flush=True)
