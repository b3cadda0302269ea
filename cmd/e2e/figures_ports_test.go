package e2e

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/internal/freeport"
	"github.com/kringdb/kring/internal/sheet"
)

// closedRate returns the requests a second of 64 callers.
func (d *devRun) closedRate(t *testing.T, flags ...string) float64 {
	var r bench.Result
	out := d.ok(t, append([]string{"bench", "run", "--closed", "64", "--max-failed", "0", "--quiet", "--json", "-"}, flags...)...)
	require.NoError(t, json.Unmarshal([]byte(out), &r), out)
	return r.Throughput
}

// addRedisNote names the version of redis-server, and the unit of the figures.
func addRedisNote(t *testing.T, out sheet.Table, unit string, rounds int) {
	version := regexp.MustCompile(`v=(\S+)`).FindStringSubmatch(program(t, "redis-server", "--version"))
	require.NotNil(t, version)
	out.Note(t, fmt.Sprintf("Redis %s. %s a second, medians of %d rounds.", version[1], unit, rounds))
}

// figureRedis compares Redis's port with REST and with redis-server, in turns.
func figureRedis(t *testing.T) {
	const rounds = 3
	ports, err := freeport.Find(1)
	require.NoError(t, err)
	ours, theirs := "127.0.0.1:"+strconv.Itoa(ports[0]), startSyncedRedis(t)
	d := startDev(t, "--processes", "--redis", ours)
	steps := []struct {
		name              string
		clients, requests int
		flags, workload   string
	}{
		{"set", 64, 100_000, "-r 100000 -d 128 -t set", "put"},
		{"get", 64, 100_000, "-r 100000 -d 128 -t get", "get"},
		{"single", 1, 5000, "-r 100000 -t set", ""},
		{"pipeline", 1, 30_000, "-P 64 -r 100000 -t set", ""},
		{"incr", 64, 100_000, "incr n", ""},
		{"hincrby", 64, 100_000, "hincrby h f 1", ""},
	}
	kring, rest, redis := map[string][]float64{}, map[string][]float64{}, map[string][]float64{}
	for range rounds {
		for _, s := range steps {
			rate := func(address string) float64 {
				return rateOf(t, s.requests, redisBenchmark(address, s.clients, s.requests, strings.Fields(s.flags)...))
			}
			kring[s.name], redis[s.name] = append(kring[s.name], rate(ours)), append(redis[s.name], rate(theirs))
			if s.workload != "" {
				rest[s.name] = append(rest[s.name], d.closedRate(t, "--workload", s.workload, "--value-size", "128", "--duration", "5s"))
			}
		}
	}
	rates, goals := sheet.New("redis", "`redis-benchmark` with", "Kring", "Kring over REST", "Redis"), sheet.New("redis", "Kring", "ratio", "goal", "met")
	addRedisNote(t, rates, "Commands", rounds)
	text := func(all []float64) string {
		if len(all) == 0 {
			return ""
		}
		return fmt.Sprintf("%.0f", sheet.Median(t, all))
	}
	for _, s := range steps {
		rates.Row(t, fmt.Sprintf("`-n %d -c %d %s`", s.requests, s.clients, s.flags), text(kring[s.name]), text(rest[s.name]), text(redis[s.name]))
	}
	goal := func(what string, a, b []float64, least float64) {
		ratio := sheet.Median(t, a) / sheet.Median(t, b)
		goals.Row(t, what, fmt.Sprintf("%.2f", ratio), fmt.Sprintf("≥ %g", least), met(t, ratio >= least))
	}
	goal("SET against REST", kring["set"], rest["set"], 1)
	goal("GET against REST", kring["get"], rest["get"], 1.3)
	goal("a pipeline of 64 against single commands", kring["pipeline"], kring["single"], 4)
	goal("HINCRBY against INCR, one key", kring["hincrby"], kring["incr"], 0.5)
}

// figureSecurity loads a secure cluster and a plain one in turns.
func figureSecurity(t *testing.T) {
	const turns = 5
	secure, token := startSecure(t, "--processes")
	plain := startDev(t, "--processes")
	coordinator := func(d *devRun) string {
		return regexp.MustCompile(`c1 +coordinator +(\S+)`).FindStringSubmatch(d.text.String())[1]
	}
	out := sheet.New("security", "client", "PUT", "GET")
	out.Note(t, fmt.Sprintf("Medians of %d turns of 2 s, with 64 callers and 20,000 keys.", turns))
	for _, client := range []string{"Go client, TLS", "REST, HTTPS"} {
		cells := []string{client}
		for _, workload := range []string{"put", "get"} {
			rate := func(d, caller *devRun) float64 {
				flags := []string{"--workload", workload, "--keys", "20000", "--duration", "2s"}
				if strings.HasPrefix(client, "Go") {
					flags = append(flags, "--target", "client", "--coordinators", coordinator(d))
				}
				return caller.closedRate(t, flags...)
			}
			var with, without []float64
			for range turns {
				without, with = append(without, rate(plain, plain)), append(with, rate(secure, secure.with(token)))
			}
			cells = append(cells, fmt.Sprintf("%.2f", sheet.Median(t, with)/sheet.Median(t, without)))
		}
		out.Row(t, cells...)
	}
}
