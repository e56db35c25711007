package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"

	"github.com/cilium/cilium/pkg/identity"
	"github.com/cilium/cilium/pkg/labelsfilter"
	"github.com/cilium/cilium/pkg/option"
	"github.com/cilium/cilium/pkg/policy"
	"github.com/cilium/cilium/pkg/policy/api"
	"github.com/cilium/cilium/pkg/u8proto"
)

// judge is the part "policy": one node of Cilium without a kernel. `judge CASE` answers with a line `refused INDEX WHY`
// for each object that Cilium does not take, and a line `verdicts` with two letters for each flow: what the source's
// policy says, and what the destination's.
type judge struct{ log *slog.Logger }

// policyCase is everything that the node knows, and the flows that it is asked about.
type policyCase struct {
	// The name of the Node object that is this node.
	Node                string
	DefaultLocalCluster bool
	EnablePolicy        string
	AllowLocalhost      bool
	Objects             []json.RawMessage
	// What pods have resolved.
	Names map[string][]netip.Addr
	// Addresses of endpoints that no object describes, such as the health endpoint.
	Reserved map[netip.Addr]identity.NumericIdentity
	Flows    []flow
}

type flow struct {
	From, To netip.Addr
	Protocol u8proto.U8proto
	// Or the ICMP type.
	Port uint16
}

func newJudge(_ context.Context, _ options, log *slog.Logger) (part, error) {
	return judge{log}, configurePolicy(log)
}

// configurePolicy turns on every form of policy, in a cluster with both address families.
func configurePolicy(log *slog.Logger) error {
	option.Config.EnableIPv4, option.Config.EnableIPv6 = true, true
	option.Config.EnableHostFirewall = true
	option.Config.EnableNodeSelectorLabels = true
	api.InitEntities(option.Config.ClusterName)
	policy.SetPolicyEnabled(option.DefaultEnforcement)
	return labelsfilter.ParseLabelPrefixCfg(log, nil, nil, "")
}

func (j judge) do(command string) error {
	text, known := strings.CutPrefix(command, "judge ")
	if !known {
		return fmt.Errorf("no such command")
	}
	var c policyCase
	if err := json.Unmarshal([]byte(text), &c); err != nil {
		return err
	}
	policy.SetPolicyEnabled(c.EnablePolicy)
	option.Config.UnsafeDaemonConfigOption.AllowLocalhost = option.AllowLocalhostPolicy
	if c.AllowLocalhost {
		option.Config.UnsafeDaemonConfigOption.AllowLocalhost = option.AllowLocalhostAlways
	}
	objects, err := readObjects(j.log, c.Objects, c.DefaultLocalCluster)
	if err != nil {
		return err
	}
	for index, why := range objects.refused {
		fmt.Println("refused", index, strings.ReplaceAll(why.Error(), "\n", " "))
	}
	node, err := identify(j.log, &c, objects)
	if err != nil {
		return err
	}
	repository := newRepository(j.log, node.identities, objects)
	repository.SetNamedPortsGetter(node.ipcache)
	maps := map[netip.Addr]*policy.EndpointPolicy{}
	for _, endpoint := range node.local {
		distilled, err := distil(j.log, repository, endpoint)
		if err != nil {
			return err
		}
		for _, address := range endpoint.addresses {
			maps[address] = distilled
		}
	}
	var verdicts []byte
	for _, f := range c.Flows {
		out := policy.EgressKey().WithIdentity(node.identityOf(f.To)).WithPortProto(f.Protocol, f.Port)
		in := policy.IngressKey().WithIdentity(node.identityOf(f.From)).WithPortProto(f.Protocol, f.Port)
		verdicts = append(verdicts, verdict(maps[f.From], out), verdict(maps[f.To], in))
	}
	fmt.Printf("verdicts %s\n", verdicts)
	return nil
}

// verdict is `-` if the endpoint is not on this node, `a` for allowed, `r` for redirected to the DNS proxy, `h` to the HTTP
// proxy, `d` if no rule allows it, and `x` if a rule denies it.
func verdict(distilled *policy.EndpointPolicy, key policy.Key) byte {
	if distilled == nil {
		return '-'
	}
	entry, _, found := distilled.Lookup(key)
	switch {
	case !found:
		return 'd'
	case entry.IsDeny():
		return 'x'
	case !entry.IsRedirectEntry():
		return 'a'
	case entry.Precedence.ListenerPriority() == policy.ListenerPriorityDNS:
		return 'r'
	}
	return 'h'
}
