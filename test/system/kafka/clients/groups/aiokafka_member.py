"""A member of a consumer group with aiokafka. `kafka-members.ts` describes its lines."""

import asyncio

from aiokafka import AIOKafkaConsumer, ConsumerRebalanceListener
from membership import HEARTBEAT_MS, read_membership, report

asked, leaving = read_membership()


class Listener(ConsumerRebalanceListener):
    def __init__(self, consumer):
        self.consumer = consumer

    async def on_partitions_revoked(self, revoked):
        if len(revoked) > 0:
            await self.consumer.commit()
        report("revoked", partitions=[each.partition for each in revoked])

    async def on_partitions_assigned(self, assigned):
        report("assigned", partitions=[each.partition for each in assigned])


async def run():
    consumer = AIOKafkaConsumer(
        bootstrap_servers=asked["servers"],
        group_id=asked["group"],
        session_timeout_ms=asked["sessionTimeoutMs"],
        heartbeat_interval_ms=HEARTBEAT_MS,
        auto_offset_reset="earliest",
        enable_auto_commit=False,
    )
    consumer.subscribe([asked["topic"]], listener=Listener(consumer))
    await consumer.start()
    while not leaving.is_set():
        batches = await consumer.getmany(timeout_ms=100)
        records = [record for batch in batches.values() for record in batch]
        places = [[each.partition, each.offset, int(each.value)] for each in records]
        if len(places) > 0:
            report("processed", records=places)
    await consumer.commit()
    await consumer.stop()


asyncio.run(run())
