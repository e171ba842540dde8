// Runs franz-go for the requests that drivers.py describes.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		values, err := perform(context.Background(), strings.Split(input.Text(), "\t"))
		if err != nil {
			fmt.Printf("%s %q\n", kind(err), err)
		} else {
			fmt.Println("ok", strings.Join(values, ","))
		}
	}
}

func kind(err error) string {
	switch {
	case errors.Is(err, kerr.SaslAuthenticationFailed),
		strings.Contains(err.Error(), "remote error: tls"),
		// franz-go's report of the error challenge in RFC 7628.
		strings.Contains(err.Error(), "unexpected data in oauth response"):
		return "refused"
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		return "topic-denied"
	case errors.Is(err, kerr.GroupAuthorizationFailed):
		return "group-denied"
	}
	return "error"
}

func perform(ctx context.Context, request []string) ([]string, error) {
	action, options, topic := request[0], connection(request[1]), request[2]
	count := must(strconv.Atoi(request[3]))
	if action == "consume" {
		options = append(options, kgo.ConsumeTopics(topic), kgo.ConsumerGroup(request[4]), kgo.DisableAutoCommit())
	}
	client := must(kgo.NewClient(options...))
	defer client.Close()
	// Producers and consumers retry failed logins.
	if err := client.Ping(ctx); err != nil {
		return nil, err
	}
	if action == "consume" {
		return consume(ctx, client, count)
	}
	return nil, produce(ctx, client, topic, count)
}

func produce(ctx context.Context, client *kgo.Client, topic string, count int) error {
	for number := range count {
		record := &kgo.Record{Topic: topic, Value: []byte(strconv.Itoa(number))}
		if err := client.ProduceSync(ctx, record).FirstErr(); err != nil {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
	return nil
}

func consume(ctx context.Context, client *kgo.Client, count int) ([]string, error) {
	var values []string
	for len(values) < count {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return nil, err
		}
		fetches.EachRecord(func(record *kgo.Record) { values = append(values, string(record.Value)) })
	}
	return values, client.CommitUncommittedOffsets(ctx)
}

// must ends the driver on a fault of the test itself.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
