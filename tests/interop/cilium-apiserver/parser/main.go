// Measures Cilium's parser of Hubble's events for `cargo xtask bench hubble`. It reads pods and packets from the file that
// it is given, and prints its CPU times and what it has made of each packet.
package main

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"log"
	"log/slog"
	"os"
	"runtime"
	"strings"
	"syscall"
	"time"

	flowpb "github.com/cilium/cilium/api/v1/flow"
	"github.com/cilium/cilium/pkg/hubble/observer/types"
	"github.com/cilium/cilium/pkg/hubble/parser"
	"github.com/cilium/cilium/pkg/monitor"
	"github.com/cilium/cilium/pkg/monitor/api"
	"google.golang.org/protobuf/proto"
)

type input struct {
	Pods   []*pod
	Events []event
	Passes int
}

type event struct {
	Type, Subtype uint8
	From, To      int
	Packet        []byte
}

// The latest flows stay alive, as in the ring of an agent.
var ring [4095]*flowpb.Flow

func main() {
	if len(os.Args) != 2 {
		log.Fatal("give the file with pods and events")
	}
	var in input
	check(json.Unmarshal(must(os.ReadFile(os.Args[1])), &in))
	names := newNames(in.Pods)
	decoder := must(parser.New(slog.New(slog.DiscardHandler), names, names, names, names, names, names, nil))
	var events []*types.MonitorEvent
	for _, e := range in.Events {
		payload := &types.PerfEvent{Data: e.bytes(in.Pods[e.From], in.Pods[e.To])}
		events = append(events, &types.MonitorEvent{Timestamp: time.Now(), NodeName: "east/node-1", Payload: payload})
	}
	run := func(passes int, reader func(*flowpb.Flow)) float64 {
		runtime.GC()
		began := cpuSeconds()
		for number := range passes * len(events) {
			flow := must(decoder.Decode(events[number%len(events)])).GetFlow()
			ring[number%len(ring)] = flow
			reader(flow)
		}
		return cpuSeconds() - began
	}
	var flows []string
	run(1, func(flow *flowpb.Flow) { flows = append(flows, describe(flow)) })
	seconds := []float64{
		run(in.Passes, func(*flowpb.Flow) {}),
		run(in.Passes, func(flow *flowpb.Flow) { must(proto.Marshal(flow)) }),
	}
	check(json.NewEncoder(os.Stdout).Encode(map[string]any{"seconds": seconds, "flows": flows}))
}

// The event as Cilium's programs report it.
func (e event) bytes(from, to *pod) []byte {
	var header any
	length := uint16(len(e.Packet))
	switch e.Type {
	case api.MessageTypeDrop:
		header = monitor.DropNotify{
			Type: e.Type, SubType: e.Subtype, Source: to.ID, OrigLen: uint32(length), CapLen: length,
			Version: monitor.DropNotifyVersion3, SrcLabel: from.Identity, DstLabel: to.Identity, DstID: uint32(to.ID),
			Line: 1, File: 1, Ifindex: uint32(to.ID),
		}
	case api.MessageTypePolicyVerdict:
		header = monitor.PolicyVerdictNotify{
			Type: e.Type, Source: to.ID, OrigLen: uint32(length), CapLen: length, Version: 1, RemoteLabel: from.Identity,
			DstPort: binary.BigEndian.Uint16(e.Packet[36:]), Proto: e.Subtype,
			Flags: api.PolicyIngress | api.PolicyMatchL4Only<<monitor.PolicyVerdictNotifyFlagMatchTypeBitOffset,
		}
	default:
		header = monitor.TraceNotify{
			Type: e.Type, ObsPoint: e.Subtype, Source: to.ID, OrigLen: uint32(length), CapLen: length,
			Version: monitor.TraceNotifyVersion2, SrcLabel: from.Identity, DstLabel: to.Identity, DstID: to.ID,
			Reason: monitor.TraceReasonCtEstablished, Ifindex: uint32(to.ID),
		}
	}
	return append(must(binary.Append(nil, binary.NativeEndian, header)), e.Packet...)
}

// The same line as the benchmark makes of a flow of Causeway.
func describe(flow *flowpb.Flow) string {
	line := flow.Verdict.String()
	for _, end := range []*flowpb.Endpoint{flow.Source, flow.Destination} {
		line += fmt.Sprintf(" %d %d %s/%s ", end.ID, end.Identity, end.Namespace, end.PodName)
		for _, workload := range end.Workloads {
			line += workload.Name
		}
		line += " " + strings.Join(end.Labels, ",")
	}
	line += " " + flow.Summary + " "
	for _, policy := range flow.IngressAllowedBy {
		line += policy.Name
	}
	return line
}

// It includes the garbage collector's.
func cpuSeconds() float64 {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e9
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
