package main

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"

	cmtypes "github.com/cilium/cilium/pkg/clustermesh/types"
	"github.com/cilium/cilium/pkg/identity"
	"github.com/cilium/cilium/pkg/identity/cache"
	"github.com/cilium/cilium/pkg/ipcache"
	ipcachetypes "github.com/cilium/cilium/pkg/ipcache/types"
	"github.com/cilium/cilium/pkg/k8s"
	k8sconst "github.com/cilium/cilium/pkg/k8s/apis/cilium.io"
	corev1 "github.com/cilium/cilium/pkg/k8s/slim/k8s/api/core/v1"
	"github.com/cilium/cilium/pkg/labels"
	"github.com/cilium/cilium/pkg/labelsfilter"
	"github.com/cilium/cilium/pkg/option"
	"github.com/cilium/cilium/pkg/policy"
	"github.com/cilium/cilium/pkg/policy/api"
	"github.com/cilium/cilium/pkg/source"
)

// clusterAnnotation marks a Pod or Node of another cluster.
const clusterAnnotation = "causeway.io/cluster"

// policyNode is who is who on the node. Cilium's ipcache and allocator turn what is said about prefixes into identities.
// What is said follows watchers that cannot be called from outside; each function names its model.
type policyNode struct {
	log        *slog.Logger
	ipcache    *ipcache.IPCache
	identities identity.IdentityMap
	local      []*localEndpoint
	claims     []ipcache.MU
}

func identify(log *slog.Logger, c *policyCase, o *policyObjects) (*policyNode, error) {
	// The labels of the host are kept in a global variable.
	identity.AddReservedIdentityWithLabels(identity.ReservedIdentityHost, labels.LabelHost)
	n := &policyNode{log: log, identities: identity.ListReservedIdentities()}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	allocator := cache.NewCachingIdentityAllocator(log, n, cache.AllocatorConfig{})
	n.ipcache = ipcache.NewIPCache(&ipcache.Configuration{Context: ctx, Logger: log, IdentityAllocator: allocator, IdentityUpdater: n})
	defer n.ipcache.Shutdown()
	n.claimNodes(c.Node, o)
	n.claimGroups(o)
	if err := n.claimRulePrefixes(c.Names, o); err != nil {
		return nil, err
	}
	if err := n.ipcache.WaitForRevision(ctx, n.ipcache.UpsertMetadataBatch(n.claims...)); err != nil {
		return nil, err
	}
	for address, number := range c.Reserved {
		if _, err := n.ipcache.Upsert(address.String(), nil, 0, nil, ipcache.Identity{ID: number, Source: source.KVStore}); err != nil {
			return nil, err
		}
	}
	return n, n.addPods(o)
}

func (n *policyNode) UpdateIdentities(added, _ identity.IdentityMap) <-chan struct{} {
	maps.Copy(n.identities, added)
	done := make(chan struct{})
	close(done)
	return done
}

func (n *policyNode) GetNodeSuffix() string { return "" }

// identityOf is what the datapath finds for an address: the longest prefix, or the world of its family.
func (n *policyNode) identityOf(address netip.Addr) identity.NumericIdentity {
	if found, ok := n.ipcache.LookupSecIDByIP(address); ok {
		return found.ID
	}
	return identity.GetWorldIdentityFromIP(address)
}

func (n *policyNode) claim(prefix netip.Prefix, owner string, said labels.Labels) {
	resource := ipcachetypes.NewResourceID(ipcachetypes.ResourceKindDaemon, "", owner)
	claim := ipcache.MU{Prefix: cmtypes.NewLocalPrefixCluster(prefix), Source: source.Generated, Resource: resource}
	claim.Metadata = []ipcache.IPMetadata{said}
	n.claims = append(n.claims, claim)
}

func alone(address netip.Addr) netip.Prefix { return netip.PrefixFrom(address, address.BitLen()) }

func clusterOf(annotations map[string]string) string {
	if name, ok := annotations[clusterAnnotation]; ok {
		return name
	}
	return option.Config.ClusterName
}

// claimNodes follows pkg/node/manager, pkg/endpointmanager/host.go and pkg/ipcache/cell/apiserver_watcher.go.
func (n *policyNode) claimNodes(own string, o *policyObjects) {
	for _, node := range o.nodes {
		said := labels.Map2Labels(node.Labels, labels.LabelSourceNode)
		cluster := map[string]string{k8sconst.PolicyLabelCluster: clusterOf(node.Annotations)}
		said.MergeLabels(labels.Map2Labels(cluster, labels.LabelSourceK8s))
		var addresses []netip.Addr
		for _, address := range node.Status.Addresses {
			addresses = append(addresses, netip.MustParseAddr(address.Address))
		}
		if node.Name == own {
			said.MergeLabels(labels.LabelHost)
			subject := labels.Map2Labels(node.Labels, labels.LabelSourceK8s)
			subject.MergeLabels(labels.LabelHost)
			subject, _ = labelsfilter.Filter(subject)
			host := identity.NewIdentity(identity.ReservedIdentityHost, subject)
			n.local = append(n.local, &localEndpoint{identity: host, addresses: addresses})
		} else {
			said.MergeLabels(labels.LabelRemoteNode)
		}
		for _, address := range addresses {
			n.claim(alone(address), "node", said)
		}
	}
	for _, slice := range o.slices {
		endpoints := k8s.ParseEndpointSliceV1(n.log, slice)
		if endpoints.ServiceName.String() == "default/kubernetes" {
			for address := range endpoints.Backends {
				n.claim(alone(address.Addr()), "kube-apiserver", labels.LabelKubeAPIServer)
			}
		}
	}
}

// claimGroups follows pkg/policy/k8s/cilium_cidr_group.go.
func (n *policyNode) claimGroups(o *policyObjects) {
	for _, group := range o.groups {
		for _, cidr := range group.Spec.ExternalCIDRs {
			prefix := netip.MustParsePrefix(string(cidr))
			list := []labels.Label{api.LabelForCIDRGroupRef(group.Name)}
			for key, value := range group.Labels {
				list = append(list, labels.NewLabel(key, value, labels.LabelSourceCIDRGroup))
				list = append(list, labels.EncodedCIDRGroupLabel(key, value, labels.LabelSourceCIDRGroup))
			}
			said := labels.FromSlice(list)
			said.AddWorldLabel(prefix.Addr())
			n.claim(prefix, "group-"+group.Name, said)
		}
	}
}

// claimRulePrefixes follows pkg/policy/cell/policy_importer.go and pkg/fqdn/namemanager.
func (n *policyNode) claimRulePrefixes(names map[string][]netip.Addr, o *policyObjects) error {
	for _, entries := range o.policies {
		for _, prefix := range policy.GetCIDRPrefixes(entries) {
			n.claim(prefix, "policy", labels.GetCIDRLabels(prefix))
		}
		for _, entry := range entries {
			for _, peer := range entry.L3 {
				selector, isName := peer.GetFQDNSelector()
				if !isName {
					continue
				}
				pattern, err := selector.ToRegex()
				if err != nil {
					return err
				}
				for name, addresses := range names {
					for _, address := range addresses {
						if pattern.MatchString(name + ".") {
							label := selector.IdentityLabel()
							n.claim(alone(address), "name-"+label.Key, labels.Labels{label.Key: label})
						}
					}
				}
			}
		}
	}
	return nil
}

// addPods gives each set of labels a number in the range of its cluster, as the allocators of the clusters would.
func (n *policyNode) addPods(o *policyObjects) error {
	numbers := map[string]identity.NumericIdentity{}
	for _, pod := range o.pods {
		at := slices.IndexFunc(o.namespaces, func(namespace *corev1.Namespace) bool { return namespace.Name == pod.Namespace })
		ports, all := k8s.GetPodMetadata(n.log, o.namespaces[at], pod)
		all[k8sconst.PolicyLabelCluster] = clusterOf(pod.Annotations)
		relevant, _ := labelsfilter.Filter(labels.Map2Labels(all, labels.LabelSourceK8s))
		relevant.MergeLabels(k8s.NamedPortsIdentityLabels(ports).Labels())
		isOurs := clusterOf(pod.Annotations) == option.Config.ClusterName
		cluster := option.Config.ClusterID
		if !isOurs {
			cluster++
		}
		key := string(relevant.SortedList())
		if numbers[key] == 0 {
			numbers[key] = identity.GetMinimalAllocationIdentity(cluster) + identity.NumericIdentity(len(numbers))
		}
		endpoint := &localEndpoint{identity: identity.NewIdentity(numbers[key], relevant), ports: ports}
		n.identities[numbers[key]] = endpoint.identity.LabelArray
		for _, ip := range pod.Status.PodIPs {
			endpoint.addresses = append(endpoint.addresses, netip.MustParseAddr(ip.IP))
			meta := &ipcache.K8sMetadata{Namespace: pod.Namespace, PodName: pod.Name, NamedPorts: ports}
			if _, err := n.ipcache.Upsert(ip.IP, nil, 0, meta, ipcache.Identity{ID: numbers[key], Source: source.KVStore}); err != nil {
				return err
			}
		}
		if isOurs {
			n.local = append(n.local, endpoint)
		}
	}
	return nil
}
