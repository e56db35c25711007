package main

import (
	"encoding/json"
	"fmt"
	"log/slog"

	"github.com/cilium/statedb"

	cmtypes "github.com/cilium/cilium/pkg/clustermesh/types"
	ipcachetypes "github.com/cilium/cilium/pkg/ipcache/types"
	"github.com/cilium/cilium/pkg/k8s"
	v2 "github.com/cilium/cilium/pkg/k8s/apis/cilium.io/v2"
	corev1 "github.com/cilium/cilium/pkg/k8s/slim/k8s/api/core/v1"
	discoveryv1 "github.com/cilium/cilium/pkg/k8s/slim/k8s/api/discovery/v1"
	networkingv1 "github.com/cilium/cilium/pkg/k8s/slim/k8s/api/networking/v1"
	"github.com/cilium/cilium/pkg/labels"
	"github.com/cilium/cilium/pkg/loadbalancer"
	"github.com/cilium/cilium/pkg/option"
	policyk8s "github.com/cilium/cilium/pkg/policy/k8s"
	"github.com/cilium/cilium/pkg/policy/types"
	policyutils "github.com/cilium/cilium/pkg/policy/utils"
)

// policyObjects are Kubernetes objects as Cilium's types, and policies as its parsers leave them.
type policyObjects struct {
	namespaces []*corev1.Namespace
	pods       []*corev1.Pod
	nodes      []*corev1.Node
	services   []*corev1.Service
	slices     []*discoveryv1.EndpointSlice
	groups     []*v2.CiliumCIDRGroup
	policies   map[ipcachetypes.ResourceID]types.PolicyEntries
	// By the position of the object.
	refused map[int]error
}

func appendDecoded[T any](list *[]*T, text json.RawMessage) error {
	*list = append(*list, new(T))
	return json.Unmarshal(text, (*list)[len(*list)-1])
}

func readObjects(log *slog.Logger, texts []json.RawMessage, defaultLocalCluster bool) (*policyObjects, error) {
	o := &policyObjects{policies: map[ipcachetypes.ResourceID]types.PolicyEntries{}, refused: map[int]error{}}
	policies := map[int]string{}
	for index, text := range texts {
		var head struct{ Kind string }
		err := json.Unmarshal(text, &head)
		switch head.Kind {
		case "Namespace":
			err = appendDecoded(&o.namespaces, text)
		case "Pod":
			err = appendDecoded(&o.pods, text)
		case "Node":
			err = appendDecoded(&o.nodes, text)
		case "Service":
			err = appendDecoded(&o.services, text)
		case "EndpointSlice":
			err = appendDecoded(&o.slices, text)
		case "CiliumCIDRGroup":
			err = appendDecoded(&o.groups, text)
		default:
			policies[index] = head.Kind
		}
		if err != nil {
			return nil, fmt.Errorf("object %d: %w", index, err)
		}
	}
	resolveServices, err := o.serviceResolver(log)
	if err != nil {
		return nil, err
	}
	cluster := cmtypes.PolicyAnyCluster
	if defaultLocalCluster {
		cluster = option.Config.ClusterName
	}
	for index, kind := range policies {
		if kind == "NetworkPolicy" {
			err = o.addNetworkPolicy(log, cluster, texts[index])
		} else {
			err = o.addCiliumPolicy(log, cluster, texts[index], resolveServices)
		}
		if err != nil {
			o.refused[index] = err
		}
	}
	return o, nil
}

func (o *policyObjects) addNetworkPolicy(log *slog.Logger, cluster string, text []byte) error {
	var object networkingv1.NetworkPolicy
	if err := json.Unmarshal(text, &object); err != nil {
		return err
	}
	entries, err := k8s.ParseNetworkPolicy(log, cluster, &object)
	if err == nil {
		o.policies[ipcachetypes.NewResourceID(ipcachetypes.ResourceKindNetpol, object.Namespace, object.Name)] = entries
	}
	return err
}

// addCiliumPolicy takes both kinds: Cilium's agent, too, holds a clusterwide policy as one without a namespace.
func (o *policyObjects) addCiliumPolicy(log *slog.Logger, cluster string, text []byte, resolve func(*v2.CiliumNetworkPolicy)) error {
	var object v2.CiliumNetworkPolicy
	if err := json.Unmarshal(text, &object); err != nil {
		return err
	}
	resolve(&object)
	rules, err := object.Parse(log, cluster)
	if err == nil {
		resource := ipcachetypes.NewResourceID(ipcachetypes.ResourceKindCNP, object.Namespace, object.Name)
		o.policies[resource] = policyutils.RulesToPolicyEntries(rules)
	}
	return err
}

// serviceResolver fills Cilium's tables of services and backends, and returns what resolves `toServices` with them.
func (o *policyObjects) serviceResolver(log *slog.Logger) (func(*v2.CiliumNetworkPolicy), error) {
	db := statedb.New()
	services, err := loadbalancer.NewServicesTable(loadbalancer.DefaultConfig, db)
	if err != nil {
		return nil, err
	}
	backends, err := loadbalancer.NewBackendsTable(db)
	if err != nil {
		return nil, err
	}
	txn := db.WriteTxn(services, backends)
	defer txn.Commit()
	for _, service := range o.services {
		_, _, err = services.Insert(txn, &loadbalancer.Service{
			Name:     loadbalancer.NewServiceName(service.Namespace, service.Name),
			Labels:   labels.Map2Labels(service.Labels, labels.LabelSourceK8s),
			Selector: service.Spec.Selector,
		})
		if err != nil {
			return nil, err
		}
	}
	for _, slice := range o.slices {
		endpoints := k8s.ParseEndpointSliceV1(log, slice)
		for address := range endpoints.Backends {
			_, _, err = backends.Insert(txn, &loadbalancer.Backend{
				ServiceName: endpoints.ServiceName,
				Address:     loadbalancer.NewL3n4Addr(loadbalancer.TCP, address, 443, loadbalancer.ScopeExternal),
			})
			if err != nil {
				return nil, err
			}
		}
	}
	return func(object *v2.CiliumNetworkPolicy) {
		policyk8s.ResolveToServices(db.ReadTxn(), services, backends, object)
	}, nil
}
