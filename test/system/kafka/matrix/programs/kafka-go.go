package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/segmentio/kafka-go"
)

func main() {
	ctx := context.Background()
	servers := strings.Split(os.Args[1], ",")
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: servers, GroupID: "copy", Topic: "orders"})
	writer := &kafka.Writer{Addr: kafka.TCP(servers...), Topic: "copies", BatchSize: 1, RequiredAcks: kafka.RequireAll}
	for {
		record, err := reader.FetchMessage(ctx)
		if err != nil {
			log.Print(err)
			continue
		}
		fmt.Println(string(record.Value))
		if err := writer.WriteMessages(ctx, kafka.Message{Value: record.Value}); err != nil {
			log.Fatal(err)
		}
		if err := reader.CommitMessages(ctx, record); err != nil {
			log.Print(err)
		}
	}
}
