package main

import (
	"context"
	"strings"

	"github.com/IBM/sarama"
)

func runSarama(ctx context.Context, asked membership) error {
	config := sarama.NewConfig()
	config.Consumer.Group.Session.Timeout = asked.session()
	config.Consumer.Group.Heartbeat.Interval = heartbeat
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	group, err := sarama.NewConsumerGroup(strings.Split(asked.Servers, ","), asked.Group, config)
	if err != nil {
		return err
	}
	// A session ends with each rebalance.
	for ctx.Err() == nil {
		if err := group.Consume(ctx, []string{asked.Topic}, session{asked.Topic}); err != nil {
			return err
		}
	}
	return group.Close()
}

type session struct{ topic string }

func (each session) Setup(of sarama.ConsumerGroupSession) error {
	report("assigned", "partitions", append([]int32{}, of.Claims()[each.topic]...))
	return nil
}

// The client commits the marked records after this call.
func (each session) Cleanup(of sarama.ConsumerGroupSession) error {
	report("revoked", "partitions", append([]int32{}, of.Claims()[each.topic]...))
	return nil
}

func (session) ConsumeClaim(of sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for {
		select {
		case <-of.Context().Done():
			return nil
		case record, isOpen := <-claim.Messages():
			if !isOpen {
				return nil
			}
			place := placeOf(record.Partition, record.Offset, record.Value)
			report("processed", "records", []any{place})
			of.MarkMessage(record, "")
		}
	}
}
