// One side of a test with the Go client v5.1.4; see ../README.md for the arguments and the lines.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	rmq "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"
)

var lock sync.Mutex

func say(words ...any) {
	lock.Lock()
	defer lock.Unlock()
	fmt.Println(words...)
}

func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func now() int64 { return time.Now().UnixMilli() }

func number(body []byte) int {
	i, err := strconv.Atoi(strings.Fields(string(body))[1])
	must(err)
	return i
}

func config(group string) *rmq.Config {
	user := credentials.SessionCredentials{AccessKey: os.Getenv("ACCESS_KEY"), AccessSecret: os.Getenv("SECRET_KEY")}
	return &rmq.Config{Endpoint: os.Getenv("ENDPOINTS"), ConsumerGroup: group, Credentials: &user}
}

// once sends a message and does with it what its kind asks for.
func once(producer rmq.Producer, kind, topic string, i int, message *rmq.Message) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if kind == "transaction" {
		transaction := producer.BeginTransaction()
		if _, err := producer.SendWithTransaction(ctx, message, transaction); err != nil {
			return err
		}
		switch i % 3 {
		case 0:
			return transaction.Commit()
		case 1:
			return transaction.RollBack()
		}
		return nil
	}
	receipts, err := producer.Send(ctx, message)
	if err == nil && kind == "recall" && i%2 == 1 {
		_, err = producer.Recall(ctx, topic, receipts[0].RecallHandle)
	}
	return err
}

func produce(kind, topic string, count int, pause time.Duration) func() error {
	producer, err := rmq.NewProducer(config(""), rmq.WithTopics(topic), rmq.WithTransactionChecker(&rmq.TransactionChecker{
		Check: func(view *rmq.MessageView) rmq.TransactionResolution {
			if number(view.GetBody())%2 == 0 {
				return rmq.COMMIT
			}
			return rmq.ROLLBACK
		},
	}))
	must(err)
	must(producer.Start())
	say("ready")
	for i := range count {
		message := &rmq.Message{Topic: topic, Body: []byte(fmt.Sprint("body ", i))}
		message.SetTag(fmt.Sprint("t", i%3))
		message.SetKeys(fmt.Sprint("k", i))
		message.AddProperty("n", fmt.Sprint(i))
		due := int64(0)
		switch kind {
		case "fifo":
			message.SetMessageGroup(fmt.Sprint("g", i%4))
		case "delay", "recall":
			due = now() + 3000
			message.SetDelayTimestamp(time.UnixMilli(due))
		}
		for {
			begun := now()
			err := once(producer, kind, topic, i, message)
			if err == nil {
				say("sent", i, begun, now(), due)
				break
			}
			say("failed", i, now(), strings.ReplaceAll(err.Error(), "\n", " "))
			time.Sleep(50 * time.Millisecond)
		}
		time.Sleep(pause)
	}
	say("end")
	return producer.GracefulStop
}

func consume(topic, group string) func() error {
	var attempted sync.Map
	consumer, err := rmq.NewPushConsumer(config(group),
		rmq.WithPushAwaitDuration(5*time.Second),
		rmq.WithPushSubscriptionExpressions(map[string]*rmq.FilterExpression{topic: rmq.SUB_ALL}),
		rmq.WithPushMessageListener(&rmq.FuncMessageListener{Consume: func(view *rmq.MessageView) rmq.ConsumerResult {
			i := number(view.GetBody())
			_, before := attempted.LoadOrStore(i, true)
			result, said := rmq.SUCCESS, "done"
			if i%20 == 7 && !before {
				result, said = rmq.FAILURE, "fails"
			}
			say("got", i, *view.GetTag(), strings.Join(view.GetKeys(), ","), view.GetProperties()["n"], view.GetDeliveryAttempt(), now(), said)
			return result
		}}))
	must(err)
	must(consumer.Start())
	say("ready")
	return consumer.GracefulStop
}

// verifyServers makes all clients of the process check the server's CA and name. It replaces NewRpcClient, because the
// client ignores WithConnOptions and WithRpcClientOptions.
func verifyServers(caFile string) {
	pem, err := os.ReadFile(caFile)
	must(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	verify := rmq.WithRpcClientConnOption(rmq.WithTLSConfig(&tls.Config{RootCAs: roots}))
	connect := rmq.NewRpcClient
	rmq.NewRpcClient = func(target string, options ...rmq.RpcClientOption) (rmq.RpcClient, error) {
		return connect(target, append(options, verify)...)
	}
}

func main() {
	if caFile := os.Getenv("CA_FILE"); caFile != "" {
		verifyServers(caFile)
	}
	args := os.Args[2:]
	var stop func() error
	if os.Args[1] == "produce" {
		count, err := strconv.Atoi(args[2])
		must(err)
		pause, err := strconv.Atoi(args[3])
		must(err)
		stop = produce(args[0], args[1], count, time.Duration(pause)*time.Millisecond)
	} else {
		stop = consume(args[0], args[1])
	}
	_, _ = io.Copy(io.Discard, os.Stdin)
	must(stop())
}
