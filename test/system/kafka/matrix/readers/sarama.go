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

type printer struct{}

func (printer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (printer) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (printer) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for record := range claim.Messages() {
		fmt.Println(string(record.Value))
		session.MarkMessage(record, "")
	}
	return nil
}

func main() {
	last := len(os.Args) - 1
	config := sarama.NewConfig()
	config.ClientID = os.Args[1]
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	for _, setting := range os.Args[2:last] {
		var err error
		switch name, value, _ := strings.Cut(setting, "="); name {
		case "RackID":
			config.RackID = value
		case "Version":
			config.Version, err = sarama.ParseKafkaVersion(value)
		case "Net.ReadTimeout":
			config.Net.ReadTimeout, err = time.ParseDuration(value)
		default:
			err = fmt.Errorf("unknown setting %s", setting)
		}
		if err != nil {
			log.Fatal(err)
		}
	}
	group, err := sarama.NewConsumerGroup(strings.Split(os.Args[last], ","), os.Args[1], config)
	if err != nil {
		log.Fatal(err)
	}
	// Consume returns at the end of each session.
	for {
		if err := group.Consume(context.Background(), []string{"orders"}, printer{}); err != nil {
			log.Print(err)
			time.Sleep(time.Second)
		}
	}
}
