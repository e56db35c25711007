package main

import (
	"fmt"
	"net/netip"

	flowpb "github.com/cilium/cilium/api/v1/flow"
	"github.com/cilium/cilium/pkg/hubble/parser/getters"
	"github.com/cilium/cilium/pkg/identity"
	"github.com/cilium/cilium/pkg/ipcache"
	"github.com/cilium/cilium/pkg/k8s/apis/cilium.io/utils"
	corev1 "github.com/cilium/cilium/pkg/k8s/slim/k8s/api/core/v1"
	metav1 "github.com/cilium/cilium/pkg/k8s/slim/k8s/apis/meta/v1"
	"github.com/cilium/cilium/pkg/labels"
	policy "github.com/cilium/cilium/pkg/policy/types"
)

// A pod. Its ID is 0 unless it is on this node.
type pod struct {
	ID                   uint16
	IP                   netip.Addr
	Identity             identity.NumericIdentity
	Namespace, Name, App string
	Labels               []string

	identity *identity.Identity
	metadata ipcache.K8sMetadata
	object   corev1.Pod
	policy   policy.PolicyCorrelationInfo
	device   string
}

// All that the parser asks of an agent. Every answer is made beforehand, so that only the parser is measured.
type names struct {
	byIP       map[netip.Addr]*pod
	byID       map[uint16]*pod
	identities map[uint32]*identity.Identity
}

func newNames(pods []*pod) *names {
	n := &names{map[netip.Addr]*pod{}, map[uint16]*pod{}, map[uint32]*identity.Identity{}}
	for _, p := range pods {
		if n.identities[p.Identity.Uint32()] == nil {
			n.identities[p.Identity.Uint32()] = identity.NewIdentity(p.Identity, labels.NewLabelsFromModel(p.Labels))
		}
		p.identity = n.identities[p.Identity.Uint32()]
		p.metadata = ipcache.K8sMetadata{Namespace: p.Namespace, PodName: p.Name}
		n.byIP[p.IP] = p
		if p.ID == 0 {
			continue
		}
		n.byID[p.ID] = p
		const hash = "7d9c6b5f48"
		owner := metav1.OwnerReference{Kind: "ReplicaSet", Name: p.App + "-" + hash, Controller: new(true)}
		p.object.ObjectMeta = metav1.ObjectMeta{
			Namespace: p.Namespace, Name: p.Name, GenerateName: owner.Name + "-",
			Labels: map[string]string{"pod-template-hash": hash}, OwnerReferences: []metav1.OwnerReference{owner},
		}
		rule := utils.GetPolicyLabels(p.Namespace, p.App, "", utils.ResourceTypeCiliumNetworkPolicy)
		p.policy = policy.PolicyCorrelationInfo{RuleLabels: labels.LabelArrayList{rule}.ArrayListString(), Revision: 1}
		p.device = fmt.Sprintf("lxc%012x", p.ID)
	}
	return n
}

func (p *pod) GetID() uint64                         { return uint64(p.ID) }
func (p *pod) GetIdentity() identity.NumericIdentity { return p.Identity }
func (p *pod) GetK8sPodName() string                 { return p.Name }
func (p *pod) GetK8sNamespace() string               { return p.Namespace }
func (p *pod) GetLabels() labels.Labels              { return p.identity.Labels }
func (p *pod) GetPod() *corev1.Pod                   { return &p.object }

func (p *pod) GetPolicyCorrelationInfoForKey(policy.Key) (policy.PolicyCorrelationInfo, bool) {
	return p.policy, true
}

func (n *names) GetEndpointInfo(ip netip.Addr) (getters.EndpointInfo, bool) {
	p := n.byIP[ip]
	return p, p.ID != 0
}

func (n *names) GetEndpointInfoByID(id uint16) (getters.EndpointInfo, bool) {
	p, isKnown := n.byID[id]
	return p, isKnown
}

func (n *names) LookupSecIDByIP(ip netip.Addr) (ipcache.Identity, bool) {
	return ipcache.Identity{ID: n.byIP[ip].Identity}, true
}

func (n *names) GetIdentity(id uint32) (*identity.Identity, error)   { return n.identities[id], nil }
func (n *names) GetK8sMetadata(ip netip.Addr) *ipcache.K8sMetadata   { return &n.byIP[ip].metadata }
func (n *names) GetNamesOf(uint32, netip.Addr) []string              { return nil }
func (n *names) GetServiceByAddr(netip.Addr, uint16) *flowpb.Service { return nil }
func (n *names) GetIfNameCached(index int) (string, bool)            { return n.Name(uint32(index)), true }
func (n *names) Name(index uint32) string                            { return n.byID[uint16(index)].device }
