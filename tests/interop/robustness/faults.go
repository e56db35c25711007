package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

// outage is long enough for the others to elect a leader and go on.
const outage = 2500 * time.Millisecond

// suffer lets the leader suffer in even rounds, and a follower in odd ones.
func (c cluster) suffer(ctx context.Context, fault string, round int) error {
	at, err := c.leader(ctx)
	if err != nil {
		return err
	}
	m := c[(at+round%2)%len(c)]
	switch fault {
	case "none":
		return nil
	case "pause":
		m.process.Process.Signal(syscall.SIGSTOP)
		time.Sleep(outage)
		return m.process.Process.Signal(syscall.SIGCONT)
	case "partition":
		m.proxy.cut(outage)
		return nil
	case "disk":
		return m.hangDisk()
	case "replace":
		return m.replace(ctx, c[(at+2)%len(c)])
	case "kill":
		m.kill()
		time.Sleep(outage / 2)
	case "amnesia":
		err = m.forget()
	default:
		err = fmt.Errorf("unknown fault %q", fault)
	}
	if err != nil {
		return err
	}
	if err := m.start(); err != nil {
		return err
	}
	return m.ready(ctx)
}

func (m *member) client() (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: []string{m.url}, Logger: zap.NewNop()})
}

func (c cluster) leader(ctx context.Context) (at int, err error) {
	leads := func(m *member) bool {
		client, err := m.client()
		if err != nil {
			return false
		}
		defer client.Close()
		status, err := client.Status(ctx, m.url)
		return err == nil && status.Leader == status.Header.MemberId
	}
	err = c[0].retry(ctx, func() error {
		if at = slices.IndexFunc(c, leads); at < 0 {
			return errors.New("no member leads")
		}
		return nil
	})
	return at, err
}

// hangDisk makes every sync of the member wait, until the tracer leaves.
func (m *member) hangDisk() error {
	trace := m.dir() + ".syncs"
	tracer := exec.Command("strace", "-qq", "-f", "-p", fmt.Sprint(m.process.Process.Pid), "-o", trace,
		"-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:delay_enter=600s")
	if err := tracer.Start(); err != nil {
		return err
	}
	time.Sleep(outage + time.Second)
	tracer.Process.Kill()
	tracer.Wait()
	if seen, _ := os.ReadFile(trace); len(seen) == 0 {
		return errors.New("no sync was held")
	}
	return nil
}

// replace removes the member through another, and lets a new one join in its place.
func (m *member) replace(ctx context.Context, other *member) error {
	client, err := other.client()
	if err != nil {
		return err
	}
	defer client.Close()
	// change repeats a request until the list of members shows its effect.
	change := func(isDone func(*pb.Member) bool, ask func(*pb.Member) error) error {
		return m.retry(ctx, func() error {
			list, err := client.MemberList(ctx)
			if err != nil {
				return err
			}
			var own *pb.Member
			if at := slices.IndexFunc(list.Members, func(row *pb.Member) bool { return row.PeerURLs[0] == m.peerURL }); at >= 0 {
				own = list.Members[at]
			}
			if isDone(own) {
				return nil
			}
			return ask(own)
		})
	}
	err = change(func(own *pb.Member) bool { return own == nil }, func(own *pb.Member) error {
		_, err := client.MemberRemove(ctx, own.ID)
		return err
	})
	if err != nil {
		return err
	}
	m.kill()
	m.dirs = append(m.dirs, m.dir()+"+")
	err = change(func(own *pb.Member) bool { return own != nil }, func(*pb.Member) error {
		_, err := client.MemberAddAsLearner(ctx, []string{m.peerURL})
		return err
	})
	if err := errors.Join(err, m.start()); err != nil {
		return err
	}
	return change(func(own *pb.Member) bool { return !own.IsLearner }, func(own *pb.Member) error {
		_, err := client.MemberPromote(ctx, own.ID)
		return err
	})
}

// forget ends the member and takes its last writes away. With one member the checks must fail.
func (m *member) forget() error {
	m.process.Process.Signal(syscall.SIGSTOP)
	err := exec.Command("cp", "-a", m.dir(), m.dir()+".old").Run()
	m.process.Process.Signal(syscall.SIGCONT)
	time.Sleep(300 * time.Millisecond)
	m.kill()
	return errors.Join(err, os.RemoveAll(m.dir()), os.Rename(m.dir()+".old", m.dir()))
}
