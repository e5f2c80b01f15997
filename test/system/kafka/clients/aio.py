"""Answers the requests that `kafka-clients.ts` describes, with aiokafka."""

import asyncio

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from requests_of_test import PATIENCE_S, answer_all, from_base64, to_base64


def consumer_of(request):
    return AIOKafkaConsumer(
        bootstrap_servers=request["servers"],
        auto_offset_reset=request.get("reset", "none"),
        enable_auto_commit=False,
    )


async def produce(request):
    codec = request.get("codec", "none")
    producer = AIOKafkaProducer(
        bootstrap_servers=request["servers"],
        compression_type=None if codec == "none" else codec,
        enable_idempotence=request.get("idempotent", True),
        linger_ms=50,
        request_timeout_ms=5000,
    )
    await producer.start()
    try:
        sent = [
            await producer.send(
                request["topic"],
                key=from_base64(record["key"]),
                value=from_base64(record["value"]),
                partition=record["partition"],
                timestamp_ms=record["time"],
                headers=[(each["name"], from_base64(each["value"])) for each in record["headers"]],
            )
            for record in request["records"]
        ]
        await producer.flush()
        return {"places": [[place.partition, place.offset] for place in await asyncio.gather(*sent)]}
    finally:
        await producer.stop()


async def read(request):
    consumer, records = consumer_of(request), []
    await consumer.start()
    try:
        partitions = [TopicPartition(request["topic"], at) for at in range(len(request["from"]))]
        consumer.assign(partitions)
        for partition, offset in zip(partitions, request["from"]):
            consumer.seek(partition, offset)
        while len(records) < request["count"]:
            record = await asyncio.wait_for(consumer.getone(), PATIENCE_S)
            records.append(
                {
                    "partition": record.partition,
                    "offset": record.offset,
                    "time": record.timestamp,
                    "key": to_base64(record.key),
                    "value": to_base64(record.value),
                    "headers": [{"name": name, "value": to_base64(value)} for name, value in record.headers],
                }
            )
    finally:
        await consumer.stop()
    return {"records": records}


async def offsets_at(request):
    consumer, partition = consumer_of(request), TopicPartition(request["topic"], 0)
    await consumer.start()
    try:
        found = [(await consumer.offsets_for_times({partition: ms}))[partition] for ms in request["times"]]
        return {"offsets": [-1 if each is None else each.offset for each in found]}
    finally:
        await consumer.stop()


def running(handler):
    return lambda request: asyncio.run(handler(request))


answer_all({"produce": running(produce), "read": running(read), "offsetsAt": running(offsets_at)})
