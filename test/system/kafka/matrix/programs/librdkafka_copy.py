import sys

from confluent_kafka import Consumer, Producer

servers = {"bootstrap.servers": sys.argv[1]}
producer = Producer(servers)
consumer = Consumer({**servers, "group.id": "copy", "auto.offset.reset": "earliest"})
consumer.subscribe(["orders"])
while True:
    message = consumer.poll()
    if message.error():
        print(message.error(), file=sys.stderr)
        continue
    print(message.value().decode(), flush=True)
    producer.produce("copies", message.value())
    producer.flush()
