// Command informers holds the objects that an agent reads in client-go's informers, and prints its memory.
//
// It is the peer of `cargo xtask bench kubernetes`. With a file of objects, one on each line, it creates those instead.
package main

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"runtime"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/dynamicinformer"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/clientcmd"
)

// writers is the number of objects that are created at the same time.
const writers = 16

func main() {
	kubeconfig := flag.String("kubeconfig", "", "the API server and the credentials")
	node := flag.String("node", "", "the node whose Pods and Node are read")
	objects := flag.String("create", "", "a file of objects to create")
	settle := flag.Duration("settle", 0, "how long to wait before the memory is printed")
	flag.Parse()
	config := must(clientcmd.BuildConfigFromFlags("", *kubeconfig))
	config.QPS = -1
	if *objects != "" {
		create(config, must(os.ReadFile(*objects)))
		return
	}
	all := follow(config, *node)
	time.Sleep(*settle)
	fmt.Printf("%s", must(os.ReadFile("/proc/self/status")))
	runtime.KeepAlive(all)
}

func create(config *rest.Config, file []byte) {
	client, lines := must(dynamic.NewForConfig(config)), make(chan []byte)
	var group sync.WaitGroup
	for range writers {
		group.Go(func() {
			for line := range lines {
				object := &unstructured.Unstructured{}
				must(object, object.UnmarshalJSON(line))
				resource, _ := meta.UnsafeGuessKindToResource(object.GroupVersionKind())
				must(client.Resource(resource).Namespace(object.GetNamespace()).Create(context.Background(), object, metav1.CreateOptions{}))
			}
		})
	}
	for line := range bytes.Lines(file) {
		lines <- line
	}
	close(lines)
	group.Wait()
}

func follow(config *rest.Config, node string) []cache.SharedIndexInformer {
	client := must(kubernetes.NewForConfig(config))
	where := func(fields string) informers.SharedInformerFactory {
		selector := informers.WithTweakListOptions(func(options *metav1.ListOptions) { options.FieldSelector = fields })
		return informers.NewSharedInformerFactoryWithOptions(client, 0, selector)
	}
	policies := schema.GroupVersionResource{Group: "cilium.io", Version: "v2", Resource: "ciliumnetworkpolicies"}
	all := []cache.SharedIndexInformer{
		where("spec.nodeName=" + node).Core().V1().Pods().Informer(),
		where("metadata.name=" + node).Core().V1().Nodes().Informer(),
		where("").Core().V1().Namespaces().Informer(),
		where("").Core().V1().Services().Informer(),
		where("").Discovery().V1().EndpointSlices().Informer(),
		dynamicinformer.NewDynamicSharedInformerFactory(must(dynamic.NewForConfig(config)), 0).ForResource(policies).Informer(),
	}
	never := make(chan struct{})
	for _, informer := range all {
		go informer.Run(never)
		cache.WaitForCacheSync(never, informer.HasSynced)
	}
	return all
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
