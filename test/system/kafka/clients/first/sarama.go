package main

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/IBM/sarama"
)

func runSarama(servers, name string) {
	brokers := []string{servers}
	topic := name + "-orders"
	admin := must(sarama.NewClusterAdmin(brokers, sarama.NewConfig()))
	defer admin.Close()
	topics := func() []string { return slices.Collect(maps.Keys(must(admin.ListTopics()))) }

	report("topics", topics()...)
	fail(admin.CreateTopic(topic, &sarama.TopicDetail{NumPartitions: 1, ReplicationFactor: 1}, false))
	report("topics after create", topics()...)

	producer := must(sarama.NewSyncProducer(brokers, nil))
	for _, value := range values {
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(value)})
		fail(err)
	}
	fail(producer.Close())

	consumeSarama(brokers, name, topic, sarama.OffsetOldest, func(read []string) {
		report("read", read...)
		group := must(admin.DescribeConsumerGroups([]string{name}))[0]
		report("group", group.State, fmt.Sprint(len(group.Members)))
	})
	committed := must(admin.ListConsumerGroupOffsets(name, nil))
	report("committed", fmt.Sprint(committed.GetBlock(topic, 0).Offset))

	resetSarama(brokers, name, topic)
	// The client has no subscriptions by pattern.
	consumeSarama(brokers, name, topic, sarama.OffsetNewest, func(read []string) {
		report("read again", read...)
	})

	fail(admin.DeleteTopic(topic))
	report("topics after delete", topics()...)
	transformSarama(brokers, name+"-upper")
}

func transformSarama(brokers []string, name string) {
	config := sarama.NewConfig()
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Net.MaxOpenRequests = 1
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Producer.Transaction.ID = name
	producer := must(sarama.NewSyncProducer(brokers, config))
	defer producer.Close()
	consumer := must(sarama.NewConsumer(brokers, config))
	input := must(consumer.ConsumePartition(existing, 0, sarama.OffsetOldest))
	for range values {
		record := <-input.Messages()
		fail(producer.BeginTxn())
		upper := sarama.ByteEncoder(bytes.ToUpper(record.Value))
		_, _, err := producer.SendMessage(&sarama.ProducerMessage{Topic: name, Value: upper})
		fail(err)
		fail(producer.AddMessageToTxn(record, name, nil))
		if string(record.Value) == "second" {
			fail(producer.CommitTxn())
		} else {
			fail(producer.AbortTxn())
		}
	}
	output := must(consumer.ConsumePartition(name, 0, sarama.OffsetOldest))
	report("read committed", string((<-output.Messages()).Value))
}

func resetSarama(brokers []string, group, topic string) {
	client := must(sarama.NewClient(brokers, nil))
	defer client.Close()
	offsets := must(sarama.NewOffsetManagerFromClient(group, client))
	partition := must(offsets.ManagePartition(topic, 0))
	partition.ResetOffset(must(client.GetOffset(topic, 0, sarama.OffsetOldest)), "")
	// This commits the offset.
	fail(offsets.Close())
}

// Joins the group, calls `done` with the values while it is still a member, and leaves.
func consumeSarama(brokers []string, name, topic string, initial int64, done func(read []string)) {
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = initial
	group := must(sarama.NewConsumerGroup(brokers, name, config))
	fail(group.Consume(context.Background(), []string{topic}, handler(done)))
	fail(group.Close())
}

type handler func(read []string)

func (handler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (handler) Cleanup(sarama.ConsumerGroupSession) error { return nil }

// The session ends when this returns.
func (done handler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	var read []string
	for range values {
		record := <-claim.Messages()
		session.MarkMessage(record, "")
		read = append(read, string(record.Value))
	}
	done(read)
	return nil
}
