// The roles that scenario.py describes, with franz-go.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

var role, bootstrap, topic = os.Args[1], os.Args[2], os.Args[3]

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(strings.Split(bootstrap, ",")...))...)
	check(err)
	return client
}

func write(running context.Context) {
	isTransactional, options := role == "transactional", []kgo.Opt{}
	if isTransactional {
		options = append(options, kgo.TransactionalID(role))
	}
	client, ctx := connect(options...), context.Background()
	defer client.Close()
	for number := 0; running.Err() == nil; number++ {
		value := fmt.Sprintf("%s-%d", role, number)
		if isTransactional {
			check(client.BeginTransaction())
		}
		err := client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr()
		if isTransactional {
			check(client.EndTransaction(ctx, err == nil))
		}
		if err == nil {
			fmt.Println(value)
		} else {
			fmt.Println("failed:", err)
		}
		// The library keeps the id of a topic until it is told to forget it.
		if errors.Is(err, kerr.UnknownTopicID) {
			client.PurgeTopicsFromClient(topic)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func read(running context.Context) {
	options := []kgo.Opt{kgo.ConsumerGroup(role), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted())}
	if role == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	client := connect(options...)
	defer client.Close()
	for running.Err() == nil {
		fetches := client.PollFetches(running)
		fetches.EachRecord(func(record *kgo.Record) { fmt.Println(string(record.Value)) })
		fetches.EachError(func(_ string, _ int32, err error) {
			fmt.Println("failed:", err)
			if errors.Is(err, kerr.UnknownTopicID) {
				client.PurgeTopicsFromClient(topic)
				client.AddConsumeTopics(topic)
			}
		})
	}
}

func main() {
	running, stop := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		stop()
	}()
	if role == "classic" || role == "consumer" {
		read(running)
	} else {
		write(running)
	}
}
