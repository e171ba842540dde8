// franz-go's registry client. See ../../failover.py for the arguments and the output.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"reflect"
	"time"

	"github.com/twmb/franz-go/pkg/sr"
)

type texts struct{ Name, Item, Order, Breaking string }

var ctx = context.Background()

func main() {
	writer := must(sr.NewClient(sr.URLs(os.Args[1])))
	reader := must(sr.NewClient(sr.URLs(os.Args[2])))
	var cases map[sr.SchemaType]texts
	equal(json.NewDecoder(os.Stdin).Decode(&cases), nil)
	for _, kind := range []sr.SchemaType{sr.TypeAvro, sr.TypeJSON, sr.TypeProtobuf} {
		exercise(writer, reader, kind, cases[kind])
	}
}

func exercise(writer, reader *sr.Client, kind sr.SchemaType, it texts) {
	subject := fmt.Sprintf("%s-%s-value", os.Args[3], kind)
	references := []sr.SchemaReference{{Name: it.Name, Subject: it.Name, Version: 1}}
	breaking := sr.Schema{Type: kind, Schema: it.Breaking}
	must(create(writer, it.Name, sr.Schema{Type: kind, Schema: it.Item}))
	order := must(create(writer, subject, sr.Schema{Type: kind, Schema: it.Order, References: references}))
	fmt.Println(order.ID, kind)

	// franz-go writes the header of a record and leaves the payload to the application.
	var header sr.ConfluentHeader
	id, _, err := header.DecodeID(must(header.AppendEncode(nil, order.ID, nil)))
	served := must(reader.SchemaByID(ctx, must(id, err)))
	equal(served.References, references)
	equal(must(reader.LookupSchema(ctx, subject, served)).ID, order.ID)
	equal(must(reader.SchemaVersionsByID(ctx, id)), []sr.SubjectVersion{{Subject: subject, Version: 1}})

	equal(must(writer.CheckCompatibility(ctx, subject, -1, breaking)).Is, false)
	_, err = create(writer, subject, breaking)
	equal(refusal(err).ErrorCode, 409)
	equal(writer.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatNone}, subject)[0].Err, nil)
	equal(writer.Compatibility(ctx, subject)[0].Level, sr.CompatNone)
	second := must(create(writer, subject, breaking))
	fmt.Println(second.ID, "deleted")
	equal(must(reader.SchemaByVersion(ctx, subject, -1)).ID, second.ID)
	equal(writer.ResetCompatibility(ctx, subject)[0].Err, nil)

	equal(refusal(writer.DeleteSchema(ctx, it.Name, 1, sr.SoftDelete)).ErrorCode, 42206)
	equal(writer.DeleteSchema(ctx, subject, 2, sr.SoftDelete), nil)
	equal(writer.DeleteSchema(ctx, subject, 2, sr.HardDelete), nil)
	equal(must(writer.DeleteSubject(ctx, subject, sr.SoftDelete)), []int{1})
	_, err = writer.SubjectVersions(ctx, subject)
	equal(refusal(err).ErrorCode, 40401)
}

// create retries server errors, as the other clients do by themselves.
func create(client *sr.Client, subject string, schema sr.Schema) (sr.SubjectSchema, error) {
	for attempt := 0; ; attempt++ {
		created, err := client.CreateSchema(ctx, subject, schema)
		if refusal(err).StatusCode < 500 || attempt == 100 {
			return created, err
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func refusal(err error) *sr.ResponseError {
	response := &sr.ResponseError{}
	errors.As(err, &response)
	return response
}

func must[T any](value T, err error) T {
	equal(err, nil)
	return value
}

func equal(got, want any) {
	if !reflect.DeepEqual(got, want) {
		panic(fmt.Sprintf("got %v, want %v", got, want))
	}
}
