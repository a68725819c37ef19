// Package example is what the programs have in common: settings, sends that are tried again, waiting for what was sent.
package example

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

const (
	// A client learns of a new master when it next asks the name server for the route. This one does so every 30 s, which
	// no option changes.
	retryFor = time.Minute

	// ReceiveFor is longer than a consumer needs that joins its group at a bad moment: it looks for queues every 20 s.
	ReceiveFor = 90 * time.Second
)

// Run is part of every text that is sent: topics keep their names, so they may hold messages of earlier runs.
var Run = strconv.FormatInt(time.Now().UnixMilli(), 36)

func init() { rlog.SetLogLevel("error") }

// NameServers are those of $NAMESRV_ADDR. The client refuses a host name without "http://" before it. It removes that
// prefix again, and speaks its usual protocol.
func NameServers() (all primitive.NamesrvAddr) {
	list := os.Getenv("NAMESRV_ADDR")
	if list == "" {
		list = "127.0.0.1:9876"
	}
	for _, addr := range strings.Split(list, ";") {
		all = append(all, "http://"+strings.TrimPrefix(addr, "http://"))
	}
	return all
}

// Check ends the program with a reason unless all is as it should be.
func Check(good bool, reason string, args ...any) {
	if !good {
		fmt.Fprintf(os.Stderr, reason+"\n", args...)
		os.Exit(1)
	}
}

// OK ends the program when there is an error.
func OK(err error) { Check(err == nil, "%v", err) }

// Retried sends until the cluster has the message: sends fail while a broker set elects a new master. One that failed may
// have been stored all the same, so a message can come twice, and consumers must bear it.
func Retried(send func() error) {
	for end := time.Now().Add(retryFor); ; time.Sleep(100 * time.Millisecond) {
		err := send()
		if err == nil {
			return
		}
		Check(time.Now().Before(end), "failed for %v: %v", retryFor, err)
	}
}

// Send is a sync send, tried again when it fails.
func Send(p rocketmq.Producer, messages ...*primitive.Message) (result *primitive.SendResult) {
	Retried(func() (err error) {
		result, err = p.SendSync(context.Background(), messages...)
		return err
	})
	return result
}

// Producer is started; ../produce explains it.
func Producer(group string, options ...producer.Option) rocketmq.Producer {
	options = append(options, producer.WithNameServer(NameServers()), producer.WithGroupName(group))
	p, err := rocketmq.NewProducer(options...)
	OK(err)
	OK(p.Start())
	return p
}

// Consumer is started, and its group begins with the first message; ../push explains it.
func Consumer(
	group, topic string, selector consumer.MessageSelector, options ...consumer.Option,
) (*Texts, rocketmq.PushConsumer) {
	options = append(options, consumer.WithNameServer(NameServers()), consumer.WithGroupName(group),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset))
	c, err := rocketmq.NewPushConsumer(options...)
	OK(err)
	received := &Texts{}
	OK(c.Subscribe(topic, selector, received.Listen))
	OK(c.Start())
	return received, c
}

// Texts are those of the messages that came. Consumers call from many goroutines.
type Texts struct {
	mu  sync.Mutex
	all []string
}

// Listen is a listener for push consumers.
func (t *Texts) Listen(_ context.Context, messages ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, m := range messages {
		t.all = append(t.all, string(m.Body))
	}
	return consumer.ConsumeSuccess, nil
}

// All are the texts in the order in which they came.
func (t *Texts) All() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return append([]string(nil), t.all...)
}

// Has tells whether a text came.
func (t *Texts) Has(text string) bool {
	for _, came := range t.All() {
		if came == text {
			return true
		}
	}
	return false
}

// Await waits until everything that was sent came.
func (t *Texts) Await(sent ...string) {
	end := time.Now().Add(ReceiveFor)
	for _, text := range sent {
		for !t.Has(text) {
			Check(time.Now().Before(end), "not received within %v: %s", ReceiveFor, text)
			time.Sleep(20 * time.Millisecond)
		}
	}
}
