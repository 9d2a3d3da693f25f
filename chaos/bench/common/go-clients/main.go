// Command go-clients makes load with the libraries that users' programs have: client-go and etcd's clientv3.
//
//	go-clients REQUEST TARGET CLIENTS COUNT
//
// TARGET is a kubeconfig, or for the requests named etcd-* the members' addresses with commas between them.
// It prints a line when it begins, and at its end the microseconds of each request, one a line.
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	typed "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/clientcmd"
)

const (
	namespace   = "client-go"
	pageObjects = 500
	etcdKeys    = 10_000
)

// A request ends the program if it fails: a figure without it would mislead.
type request func(ctx context.Context, number int)

func main() {
	if len(os.Args) != 5 {
		log.Fatal("usage: go-clients REQUEST TARGET CLIENTS COUNT")
	}
	requests := apiRequests
	if strings.HasPrefix(os.Args[1], "etcd-") {
		requests = etcdRequests
	}
	send, known := requests(os.Args[2])[os.Args[1]]
	if !known {
		log.Fatalf("there is no request %q", os.Args[1])
	}
	latencies := make([]string, must(strconv.Atoi(os.Args[4])))
	var next atomic.Int64
	var clients sync.WaitGroup
	fmt.Println("begun")
	for range must(strconv.Atoi(os.Args[3])) {
		clients.Go(func() {
			for number := int(next.Add(1)) - 1; number < len(latencies); number = int(next.Add(1)) - 1 {
				ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
				begun := time.Now()
				send(ctx, number)
				latencies[number] = strconv.FormatInt(time.Since(begun).Microseconds(), 10)
				cancel()
			}
		})
	}
	clients.Wait()
	fmt.Println(strings.Join(latencies, "\n"))
}

// apiRequests has client-go's defaults (protobuf, one connection), but no rate limit.
func apiRequests(kubeconfig string) map[string]request {
	config := must(clientcmd.BuildConfigFromFlags("", kubeconfig))
	config.QPS = -1
	client := must(typed.NewForConfig(config))
	maps, pods := client.ConfigMaps(namespace), client.Pods(namespace)
	named := func(number int) meta.ObjectMeta { return meta.ObjectMeta{Name: fmt.Sprintf("o-%06d", number)} }
	configMap := func(number int) *core.ConfigMap {
		return &core.ConfigMap{ObjectMeta: named(number), Data: map[string]string{"a": text(1024)}}
	}
	spec := core.PodSpec{
		SchedulingGates: []core.PodSchedulingGate{{Name: "example.com/bench"}},
		Containers:      []core.Container{{Name: "app", Image: "example.com/app:1"}},
	}
	return map[string]request{
		"create": func(ctx context.Context, n int) { must(maps.Create(ctx, configMap(n), meta.CreateOptions{})) },
		"update": func(ctx context.Context, n int) { must(maps.Update(ctx, configMap(n), meta.UpdateOptions{})) },
		"create-pods": func(ctx context.Context, n int) {
			must(pods.Create(ctx, &core.Pod{ObjectMeta: named(n), Spec: spec}, meta.CreateOptions{}))
		},
		"list": func(ctx context.Context, _ int) {
			page := must(maps.List(ctx, meta.ListOptions{Limit: pageObjects}))
			for page.Continue != "" {
				page = must(maps.List(ctx, meta.ListOptions{Limit: pageObjects, Continue: page.Continue}))
			}
		},
	}
}

func etcdRequests(members string) map[string]request {
	client := must(clientv3.New(clientv3.Config{Endpoints: strings.Split(members, ",")}))
	key, value := func(number int) string { return fmt.Sprintf("bench/%08d", number%etcdKeys) }, text(256)
	return map[string]request{
		"etcd-put": func(ctx context.Context, n int) { must(client.Put(ctx, key(n), value)) },
		"etcd-get": func(ctx context.Context, n int) { must(client.Get(ctx, key(n))) },
	}
}

// text returns letters that no compression makes short.
func text(length int) string {
	letters := make([]byte, length)
	must(rand.Read(letters))
	for i := range letters {
		letters[i] = 'a' + letters[i]%26
	}
	return string(letters)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
