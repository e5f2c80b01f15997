package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/IBM/sarama"
)

type copier struct{ producer sarama.SyncProducer }

func (copier) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (copier) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (c copier) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for record := range claim.Messages() {
		fmt.Println(string(record.Value))
		copied := &sarama.ProducerMessage{Topic: "copies", Value: sarama.ByteEncoder(record.Value)}
		if _, _, err := c.producer.SendMessage(copied); err != nil {
			log.Fatal(err)
		}
		session.MarkMessage(record, "")
	}
	return nil
}

func main() {
	servers := strings.Split(os.Args[1], ",")
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Producer.Return.Successes = true
	producer, err := sarama.NewSyncProducer(servers, config)
	if err != nil {
		log.Fatal(err)
	}
	group, err := sarama.NewConsumerGroup(servers, "copy", config)
	if err != nil {
		log.Fatal(err)
	}
	// Consume returns at the end of each session.
	for {
		if err := group.Consume(context.Background(), []string{"orders"}, copier{producer}); err != nil {
			log.Print(err)
			time.Sleep(time.Second)
		}
	}
}
