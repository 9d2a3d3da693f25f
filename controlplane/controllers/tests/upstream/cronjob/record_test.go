// Package cronjob records when Kubernetes runs generated schedules.
//
//	go test -args -first 1 -seeds 300 -out cases.jsonl
package cronjob

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"k8s.io/kubernetes/pkg/util/parsers"
)

// runs is the number of times that are recorded of each schedule.
const runs = 4

var (
	first = flag.Uint64("first", 1, "the first seed")
	seeds = flag.Uint64("seeds", 300, "the number of seeds")
	out   = flag.String("out", "cases.jsonl", "the file to write")
)

// Kubernetes' parser loses its way where the clocks change at midnight or within an hour, so no such zone is here.
var zones = []string{"UTC", "Europe/Berlin", "America/New_York", "America/St_Johns", "Australia/Adelaide", "Asia/Kathmandu"}

// Case is a schedule with the first times after Start.
type Case struct {
	Schedule string      `json:"schedule"`
	TimeZone string      `json:"timeZone,omitempty"`
	Start    time.Time   `json:"start"`
	Times    []time.Time `json:"times"`
}

func pick[T any](random *rand.Rand, items ...T) T {
	return items[random.IntN(len(items))]
}

func field(random *rand.Rand, low, high int, names ...string) string {
	var parts []string
	for range pick(random, 1, 1, 1, 2, 3) {
		from := low + random.IntN(pick(random, 3, high-low+1))
		to, step := from+random.IntN(high-from+1), pick(random, 1, 2, 3, 7, 100)
		forms := []string{"*", "*", "?", fmt.Sprint(from), fmt.Sprint(from), fmt.Sprintf("%d-%d", from, to)}
		forms = append(forms, fmt.Sprintf("*/%d", step), fmt.Sprintf("%d/%d", from, step), fmt.Sprintf("%d-%d/%d", from, to, step))
		parts = append(parts, pick(random, append(forms, names...)...))
	}
	return strings.Join(parts, ",")
}

func schedule(random *rand.Rand) string {
	if random.IntN(8) == 0 {
		return pick(random, "@hourly", "@daily", "@weekly", "@monthly", "@yearly", "@every 90m", "@every 24h", "@every 61.5s")
	}
	days := []string{field(random, 1, 31), field(random, 1, 12, "FEB", "mar-Nov"), field(random, 0, 6, "sun", "MON-fri")}
	for i := range days {
		days[i] = pick(random, "*", days[i])
	}
	return strings.Join(append([]string{field(random, 0, 59), field(random, 0, 23)}, days...), " ")
}

// start is mostly shortly before a change of the zone's clocks. It is in the past, on which time zone databases agree.
func start(random *rand.Rand, zone *time.Location) time.Time {
	at := time.Date(2019, 1, 1, 0, 0, random.IntN(2*365*24*3600), 0, time.UTC)
	if _, change := at.In(zone).ZoneBounds(); change.Year() > 2018 && change.Year() < 2022 && random.IntN(4) > 0 {
		return change.Add(-time.Duration(random.IntN(pick(random, 300, 7200, 200000))) * time.Second).UTC()
	}
	return at
}

func generate(seed uint64) (*Case, error) {
	random := rand.New(rand.NewPCG(seed, 0))
	one := &Case{Schedule: schedule(random), TimeZone: pick(random, zones...), Times: []time.Time{}}
	zone, err := time.LoadLocation(one.TimeZone)
	if err != nil {
		return nil, err
	}
	// The controller puts spec.timeZone in front of the schedule. Old CronJobs have it there already.
	whole := pick(random, "TZ=", "CRON_TZ=") + one.TimeZone + " " + one.Schedule
	if random.IntN(5) == 0 {
		one.Schedule, one.TimeZone = whole, ""
	}
	parsed, err := parsers.ParseCronScheduleWithPanicRecovery(whole)
	if err != nil {
		return nil, err
	}
	one.Start = start(random, zone)
	for at := parsed.Next(one.Start); !at.IsZero() && len(one.Times) < runs; at = parsed.Next(at) {
		one.Times = append(one.Times, at)
	}
	return one, nil
}

func TestRecord(t *testing.T) {
	var lines bytes.Buffer
	for seed := *first; seed < *first+*seeds; seed++ {
		one, err := generate(seed)
		if err == nil {
			err = json.NewEncoder(&lines).Encode(one)
		}
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
	if err := os.WriteFile(*out, lines.Bytes(), 0o644); err != nil {
		t.Fatal(err)
	}
}
