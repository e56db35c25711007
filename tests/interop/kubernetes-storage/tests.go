// Package tests names the package whose tests are run, so that go.mod keeps what those tests need.
package tests

import (
	_ "k8s.io/apiserver/pkg/storage/etcd3"
)
