// Command robustness holds a store against the traffic and the validators of etcd's robustness suite.
//
// It starts the members itself, with etcd's flags, so one command line judges Causeway and etcd alike.
// Exit code 0: every check passed. 1: a check failed. 2: the run itself broke, and nothing was judged.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
	"golang.org/x/time/rate"
)

var mixes = map[string]traffic.Traffic{
	"put":               traffic.EtcdPut,
	"lease":             traffic.EtcdPutDeleteLease,
	"delete":            traffic.EtcdDelete,
	"kubernetes":        traffic.Kubernetes,
	"kubernetes-delete": traffic.KubernetesCreateDelete,
}

var (
	causeway = flag.String("causeway", "", "the causeway binary to judge")
	etcd     = flag.String("etcd", "", "an etcd binary to judge instead")
	size     = flag.Int("members", 3, "how many members")
	port     = flag.Int("port", 31100, "first of three loopback ports a member")
	mixName  = flag.String("traffic", "lease", "put, lease, delete, kubernetes or kubernetes-delete")
	fault    = flag.String("fault", "kill", "none, kill, pause, partition, disk, replace, or amnesia (one member loses writes: must fail)")
	rounds   = flag.Int("rounds", 2, "how often the fault strikes")
	qps      = flag.Float64("qps", 500, "requests a second, at most")
	patience = flag.Duration("request-timeout", 8*time.Second, "after this a request's outcome is unknown")
	verbose  = flag.Bool("v", false, "show the validators' log")
)

func main() {
	flag.Parse()
	passed, err := run()
	switch {
	case err != nil:
		fmt.Println("BROKEN:", err)
		os.Exit(2)
	case !passed:
		os.Exit(1)
	}
}

func run() (bool, error) {
	mix, known := mixes[*mixName]
	if !known || (*causeway == "") == (*etcd == "") {
		return false, errors.New("name one of -causeway and -etcd, and a known -traffic")
	}
	log := zap.NewNop()
	if *verbose {
		log = zap.Must(zap.NewDevelopment(zap.AddStacktrace(zap.FatalLevel)))
	}
	traffic.RequestTimeout = *patience
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute+time.Duration(*rounds)*15*time.Second)
	defer cancel()

	dir, err := os.MkdirTemp("", "robustness")
	if err != nil {
		return false, err
	}
	defer os.RemoveAll(dir)
	cluster, err := newCluster(dir)
	if err != nil {
		return false, err
	}
	defer cluster.kill()
	if err := cluster.start(ctx); err != nil {
		return false, err
	}
	history, err := record(ctx, log, cluster, mix)
	if err != nil {
		return false, err
	}
	cluster.kill()
	logged, err := cluster.loggedRequests(log)
	if err != nil {
		return false, err
	}
	config := validate.Config{ExpectRevisionUnique: mix.ExpectUniqueRevision()}
	result := validate.ValidateAndReturnVisualize(log, config, history, logged, time.Minute)
	fmt.Printf("traffic=%s fault=%s members=%d logged=%d %s\n", *mixName, *fault, *size, len(logged), summary(history))
	fmt.Printf("  linearizable: %v; watch: %v; reads at a revision: %v\n", result.Linearization.Result, result.Watch, result.Serializable)
	if status := result.Linearization.Status; status == validate.Timeout || status == validate.DeadlineExceeded {
		return false, errors.New("too many unknown outcomes to decide: raise -request-timeout")
	}
	// A check that was skipped is no error to the validator. Here it is.
	statuses := []validate.ResultStatus{result.Linearization.Status, result.Watch.Status, result.Serializable.Status}
	return !slices.ContainsFunc(statuses, func(s validate.ResultStatus) bool { return s != validate.Success }), nil
}

// record runs clients until the faults are over, and returns all that they saw.
func record(ctx context.Context, log *zap.Logger, cluster cluster, mix traffic.Traffic) ([]report.ClientReport, error) {
	ids, urls := identity.NewIDProvider(), cluster.urls()
	clients := client.NewSet(ids, time.Now())
	defer clients.Close()
	if err := traffic.CheckEmptyDatabaseAtStart(ctx, log, urls, clients); err != nil {
		return nil, err
	}
	// One watch a member on everything, from the first revision to the last.
	witnesses := client.NewSet(ids, clients.BaseTime())
	defer witnesses.Close()
	last, witnessed := make(chan int64, 1), make(chan error, 1)
	go func() {
		witnessed <- client.CollectClusterWatchEvents(ctx, client.CollectClusterWatchEventsParam{
			Lg: log, Endpoints: urls, MaxRevisionChan: last, ClientSet: witnesses})
	}()

	var running sync.WaitGroup
	done := make(chan struct{})
	limiter := rate.NewLimiter(rate.Limit(*qps), 100)
	keys, objects := traffic.NewKeyStore(10, "key"), traffic.NewKubernetesStorage()
	err := errors.Join(
		traffic.SimulateKeyValueTraffic(ctx, &running, &traffic.KeyValueHigh, urls, clients, mix, traffic.RunTrafficLoopParam{
			QPSLimiter: limiter, IDs: ids, LeaseIDStorage: identity.NewLeaseIDStorage(), KeyStore: keys, Storage: objects,
			NonUniqueRequestConcurrencyLimiter: traffic.NewConcurrencyLimiter(3), Finish: done}),
		traffic.SimulateWatchTraffic(ctx, &running, &traffic.WatchDefault, urls, clients, mix, traffic.RunWatchLoopParam{
			Config: traffic.WatchDefault, QPSLimiter: limiter, KeyStore: keys, Storage: objects, Finish: done, Logger: log}))
	// The suite's compaction loop panics when the revision goes back.
	if err == nil && *fault != "amnesia" {
		err = traffic.SimulateCompactionTraffic(ctx, &running, &traffic.CompactionFrequent, urls, clients, mix,
			traffic.RunCompactLoopParam{Period: traffic.CompactionFrequent.Period, Finish: done})
	}
	for round := 0; err == nil && round < *rounds; round++ {
		time.Sleep(2 * time.Second)
		err = cluster.suffer(ctx, *fault, round)
	}
	time.Sleep(2 * time.Second)
	close(done)
	running.Wait()
	if err != nil {
		return nil, err
	}
	// The validator needs the last write to succeed.
	closer, err := clients.NewClient(urls)
	if err != nil {
		return nil, err
	}
	put, err := closer.Put(ctx, "tombstone", "true")
	if err != nil {
		return nil, err
	}
	last <- put.Header.Revision
	select {
	case err = <-witnessed:
	case <-time.After(20 * time.Second):
		err = errors.New("a watch on everything never reached the last revision")
	}
	return slices.Concat(clients.Reports(), witnesses.Reports()), err
}

// summary counts what was judged. Failed reads are not judged, so a store that refuses a kind of read shows only here.
func summary(history []report.ClientReport) string {
	answered, events, failed := 0, 0, map[string]int{}
	for _, one := range history {
		for _, operation := range one.KeyValue {
			if text := operation.Output.(model.MaybeEtcdResponse).Error; text == "" {
				answered++
			} else {
				failed[text[:min(len(text), 70)]]++
			}
		}
		for _, watch := range one.Watch {
			for _, response := range watch.Responses {
				events += len(response.Events)
			}
		}
	}
	return fmt.Sprintf("answered=%d events=%d failed=%v", answered, events, failed)
}
