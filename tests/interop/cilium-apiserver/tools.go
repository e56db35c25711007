// Package tools pins Cilium's clustermesh-apiserver, hubble and hubble-relay, which are built as they are.
package tools

import (
	_ "github.com/cilium/cilium/clustermesh-apiserver/cmd"
	_ "github.com/cilium/cilium/hubble-relay/cmd"
	_ "github.com/cilium/cilium/hubble/cmd"
)
