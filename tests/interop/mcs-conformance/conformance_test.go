// Runs the conformance suite of the Multi-Cluster Services API against the clusters of a kubeconfig file.
package conformance_test

import (
	"testing"

	"sigs.k8s.io/mcs-api/conformance"
)

func TestConformance(t *testing.T) {
	conformance.TestConformance(t)
}
