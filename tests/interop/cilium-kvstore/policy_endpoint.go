package main

import (
	"log/slog"
	"net/netip"

	"github.com/cilium/cilium/pkg/crypto/certificatemanager"
	"github.com/cilium/cilium/pkg/endpoint/regeneration"
	envoypolicy "github.com/cilium/cilium/pkg/envoy/policy"
	"github.com/cilium/cilium/pkg/identity"
	"github.com/cilium/cilium/pkg/policy"
	"github.com/cilium/cilium/pkg/policy/api"
	"github.com/cilium/cilium/pkg/types"
	"github.com/cilium/cilium/pkg/u8proto"
)

// localEndpoint is a pod of this node, or the node itself: what Cilium's policy package asks of an endpoint.
type localEndpoint struct {
	identity  *identity.Identity
	addresses []netip.Addr
	ports     types.NamedPortMap
}

func (e *localEndpoint) GetID() uint64 { return uint64(e.identity.ID) }

func (e *localEndpoint) GetIngressNamedPort(name string, protocol u8proto.U8proto) uint16 {
	// The error says that the pod has no such port, and so does 0.
	port, _ := e.ports.GetNamedPort(name, protocol)
	return port
}

func (e *localEndpoint) PolicyDebug(string, ...any) {}

func (e *localEndpoint) IsHost() bool { return e.identity.ID == identity.ReservedIdentityHost }

func (e *localEndpoint) PreviousMapStateSizes() policy.MapStateSizes { return policy.MapStateSizes{} }

func (e *localEndpoint) RegenerateIfAlive(*regeneration.ExternalRegenerationMetadata) <-chan bool {
	done := make(chan bool)
	close(done)
	return done
}

// resolvedNames stands where the manager of DNS names would: every name is resolved before the rules come.
type resolvedNames struct{}

func (resolvedNames) RegisterFQDNSelector(api.FQDNSelector) uint64   { return 0 }
func (resolvedNames) UnregisterFQDNSelector(api.FQDNSelector) uint64 { return 0 }

func newRepository(log *slog.Logger, identities identity.IdentityMap, o *policyObjects) *policy.Repository {
	translator := envoypolicy.NewEnvoyL7RulesTranslator(log, certificatemanager.NewMockSecretManagerInline())
	repository := policy.NewPolicyRepository(log, identities, nil, translator, nil, nil)
	repository.GetSelectorCache().SetLocalIdentityNotifier(resolvedNames{})
	for resource, entries := range o.policies {
		repository.ReplaceByResource(entries, resource)
	}
	return repository
}

// distil computes the policy map of an endpoint. The map then follows the identities that come and go.
func distil(log *slog.Logger, repository *policy.Repository, e *localEndpoint) (*policy.EndpointPolicy, error) {
	repository.UpdateIdentities(identity.IdentityMap{e.identity.ID: e.identity.LabelArray}, nil)
	selected, _, err := repository.ComputeSelectorPolicy(e.identity)
	if err != nil {
		return nil, err
	}
	const anyProxyPort = 10000
	distilled := selected.DistillPolicy(log, e, map[string]uint16{policy.FallbackRedirectID: anyProxyPort})
	return distilled, distilled.Ready()
}
