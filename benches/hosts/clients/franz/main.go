// franz-go's producer and consumer. `observers.Stock` describes the input and output.
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func connect(options ...kgo.Opt) *kgo.Client {
	options = append(options, kgo.SeedBrokers(strings.Split(os.Getenv("BOOTSTRAP"), ",")...))
	for _, setting := range os.Args[1:] {
		key, text, _ := strings.Cut(setting, "=")
		value := must(time.ParseDuration(text))
		option, known := map[string]kgo.Opt{
			"ProduceRequestTimeout":  kgo.ProduceRequestTimeout(value),
			"RequestTimeoutOverhead": kgo.RequestTimeoutOverhead(value),
			"FetchMaxWait":           kgo.FetchMaxWait(value),
			"DialTimeout":            kgo.DialTimeout(value),
			"MetadataMinAge":         kgo.MetadataMinAge(value),
		}[key]
		if !known {
			log.Fatalf("unknown setting %s", key)
		}
		options = append(options, option)
	}
	return must(kgo.NewClient(options...))
}

func onDelivery(record *kgo.Record, err error) {
	if err != nil {
		fmt.Println("failed", record.Partition)
	} else {
		fmt.Println("wrote", record.Partition)
	}
}

func produce(topic string, partitions int) {
	client := connect(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	value := make([]byte, 2000)
	must(rand.Read(value))
	for range time.Tick(time.Second / 7) {
		for partition := range int32(partitions) {
			client.Produce(context.Background(), &kgo.Record{Topic: topic, Partition: partition, Value: value}, onDelivery)
		}
	}
}

func consume(topic string) {
	client := connect(kgo.ConsumeTopics(topic))
	for {
		client.PollFetches(context.Background()).EachRecord(func(record *kgo.Record) { fmt.Println("read", record.Partition) })
	}
}

func main() {
	go produce(os.Getenv("TOPIC"), must(strconv.Atoi(os.Getenv("PARTITIONS"))))
	go consume(os.Getenv("TOPIC"))
	must(io.ReadAll(os.Stdin))
}
