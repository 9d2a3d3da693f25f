// Program upstream asks the scheduler of Kubernetes what the scheduler of this project is asked as well.
//
//	go run . cases -first 1 -count 150 > cases.jsonl   its decisions on clusters of a seeded generator
//	go run . cases -count 60 -config profiles.yaml > profiles.jsonl  the same with other profiles
//	go run . volumes -count 60 > volumes.jsonl       the same on clusters with CSI drivers
//	go run . devices -first 1 -count 80 > devices.jsonl  the devices that its allocator gives to claims
//	go run . speed -nodes 5000                         its processor time for each pod
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"
)

func main() {
	klog.SetOutput(io.Discard)
	klog.LogToStderr(false)
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "upstream:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) == 0 {
		return fmt.Errorf("say what to do: cases, volumes, devices or speed")
	}
	flags := flag.NewFlagSet(args[0], flag.ContinueOnError)
	switch args[0] {
	case "cases", "volumes", "devices":
		first := flags.Uint64("first", 1, "the first seed")
		count := flags.Uint64("count", 150, "how many seeds")
		config := flags.String("config", "", "a KubeSchedulerConfiguration whose profiles take turns")
		if err := flags.Parse(args[1:]); err != nil {
			return err
		}
		switch args[0] {
		case "devices":
			return writeDevices(*first, *count)
		case "volumes":
			return writeCases(generateVolumes, *first, *count, *config)
		}
		return writeCases(generate, *first, *count, *config)
	case "speed":
		nodes := flags.Int("nodes", 5000, "nodes in the cluster")
		pods := flags.Int("pods", 1000, "pods to place in each workload")
		only := flags.String("only", "", "the only workload to run")
		if err := flags.Parse(args[1:]); err != nil {
			return err
		}
		return measure(*nodes, *pods, *only)
	default:
		return fmt.Errorf("%q is none of cases, volumes, devices and speed", args[0])
	}
}

// Case is a cluster with what the scheduler says of some pods in it.
type Case struct {
	Seed    uint64   `json:"seed"`
	Cluster *Cluster `json:"cluster"`
	Asked   []Answer `json:"asked"`
}

func writeCases(generate func(uint64) (*Cluster, []*corev1.Pod), first, count uint64, config string) error {
	out := bufio.NewWriter(os.Stdout)
	defer out.Flush()
	for seed := first; seed < first+count; seed++ {
		cluster, pods := generate(seed)
		profile, err := profileOf(config, seed)
		if err != nil {
			return err
		}
		answers, err := ask(context.Background(), cluster, pods, profile...)
		if err != nil {
			return fmt.Errorf("seed %d: %w", seed, err)
		}
		line, err := compact(Case{seed, cluster, answers})
		if err != nil {
			return err
		}
		if _, err := out.Write(append(line, '\n')); err != nil {
			return err
		}
	}
	return nil
}

// compact writes a case without the empty parts that Go always writes.
func compact(c Case) ([]byte, error) {
	line, err := json.Marshal(c)
	if err != nil {
		return nil, err
	}
	var value any
	if err := json.Unmarshal(line, &value); err != nil {
		return nil, err
	}
	prune(value)
	return json.Marshal(value)
}

// unused are fields that say nothing here, unless they are texts.
var unused = []string{
	"nodeInfo", "daemonEndpoints", "updateStrategy", "template", "creationTimestamp", "image", "imageID", "lastState", "state",
	"ready", "restartCount",
}

func prune(value any) {
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			prune(item)
		}
	case map[string]any:
		for _, key := range unused {
			if text, ok := value[key].(string); !ok || text == "" {
				delete(value, key)
			}
		}
		for key, field := range value {
			prune(field)
			fields, ok := field.(map[string]any)
			if ok && len(fields) == 0 && (key == "status" || key == "resources" || key == "loadBalancer") {
				delete(value, key)
			}
		}
	}
}
