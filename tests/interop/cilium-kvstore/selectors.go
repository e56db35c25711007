package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/cilium/cilium/pkg/identity"
	"github.com/cilium/cilium/pkg/labels"
	"github.com/cilium/cilium/pkg/policy"
	"github.com/cilium/cilium/pkg/u8proto"
)

// selectors is the part of that name: Cilium's selector cache with the policy maps that follow it, to be measured.
// `load` and `add` answer with `cpu SECONDS`, of the whole process and so with its garbage collector.
type selectors struct {
	log   *slog.Logger
	cache *policy.SelectorCache
	maps  map[identity.NumericIdentity]*policy.EndpointPolicy
}

// selectorsInput is the argument of every command; each reads its own fields.
type selectorsInput struct {
	Identities map[identity.NumericIdentity][]string
	Local      []identity.NumericIdentity
	Policies   []json.RawMessage
	// The local identity, the peer and the TCP port of packets that come in.
	Packets [][3]uint32
}

func newSelectors(_ context.Context, _ options, log *slog.Logger) (part, error) {
	return &selectors{log: log}, configurePolicy(log)
}

func (s *selectors) do(command string) error {
	verb, text, _ := strings.Cut(command, " ")
	var input selectorsInput
	if err := json.Unmarshal([]byte(text), &input); err != nil {
		return err
	}
	identities := identity.IdentityMap{}
	for number, words := range input.Identities {
		identities[number] = labels.NewLabelsFromModel(words).LabelArray()
	}
	runtime.GC()
	began := processTime()
	switch verb {
	case "load":
		if err := s.load(identities, &input); err != nil {
			return err
		}
	case "add":
		for number, said := range identities {
			s.add(number, said)
		}
	case "judge":
		var verdicts []byte
		for _, packet := range input.Packets {
			key := policy.IngressKey().WithIdentity(identity.NumericIdentity(packet[1])).WithPortProto(u8proto.TCP, uint16(packet[2]))
			verdicts = append(verdicts, verdict(s.maps[identity.NumericIdentity(packet[0])], key))
		}
		fmt.Printf("verdicts %s\n", verdicts)
		return nil
	default:
		return fmt.Errorf("no such command")
	}
	fmt.Println("cpu", (processTime() - began).Seconds())
	return nil
}

func (s *selectors) load(identities identity.IdentityMap, input *selectorsInput) error {
	objects, err := readObjects(s.log, input.Policies, true)
	if err != nil {
		return err
	}
	for _, why := range objects.refused {
		return why
	}
	repository := newRepository(s.log, identities, objects)
	s.cache, s.maps = repository.GetSelectorCache(), map[identity.NumericIdentity]*policy.EndpointPolicy{}
	for _, number := range input.Local {
		endpoint := &localEndpoint{identity: identity.NewIdentityFromLabelArray(number, identities[number])}
		if s.maps[number], err = distil(s.log, repository, endpoint); err != nil {
			return err
		}
	}
	return nil
}

// add takes one identity as far as the changed rows of each endpoint, like an agent before it writes to the kernel.
func (s *selectors) add(number identity.NumericIdentity, said labels.LabelArray) {
	var notified sync.WaitGroup
	s.cache.UpdateIdentities(identity.IdentityMap{number: said}, nil, &notified)
	notified.Wait()
	for _, distilled := range s.maps {
		done, _ := distilled.ConsumeMapChanges()
		done()
	}
}

func processTime() time.Duration {
	var now unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &now); err != nil {
		panic(err)
	}
	return time.Duration(now.Nano())
}
