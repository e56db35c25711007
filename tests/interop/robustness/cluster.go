package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// member is a place in the cluster. The member that replaces another gets the same ports.
type member struct {
	name, url, peerURL string
	// dirs has one data directory for each member that was here; the last is in use.
	dirs    []string
	command []string
	proxy   *proxy
	process *exec.Cmd
}

type cluster []*member

func newCluster(dir string) (all cluster, err error) {
	address := func(i, kind int) string { return fmt.Sprintf("127.0.0.1:%d", *port+3*i+kind) }
	var peers []string
	for i := range *size {
		peers = append(peers, fmt.Sprintf("m%d=http://%s", i, address(i, 1)))
	}
	cuts := &cuts{}
	for i := range *size {
		m := &member{name: fmt.Sprint("m", i), url: "http://" + address(i, 0), peerURL: "http://" + address(i, 1), command: []string{*etcd}}
		m.dirs = []string{filepath.Join(dir, m.name)}
		if *causeway != "" {
			m.command = []string{*causeway, "kvstore", "serve"}
		}
		m.command = append(m.command, "--name="+m.name, "--listen-client-urls="+m.url, "--advertise-client-urls="+m.url,
			"--listen-peer-urls=http://"+address(i, 2), "--initial-advertise-peer-urls="+m.peerURL,
			"--initial-cluster="+strings.Join(peers, ","), "--initial-cluster-token=robustness",
			"--snapshot-catchup-entries=100", "--watch-progress-notify-interval=100ms")
		if m.proxy, err = newProxy(address(i, 1), address(i, 2), cuts); err != nil {
			return nil, err
		}
		all = append(all, m)
	}
	return all, nil
}

func (c cluster) urls() (urls []string) {
	for _, m := range c {
		urls = append(urls, m.url)
	}
	return urls
}

func (c cluster) start(ctx context.Context) error {
	for _, m := range c {
		if err := m.start(); err != nil {
			return err
		}
	}
	for _, m := range c {
		if err := m.ready(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (c cluster) kill() {
	for _, m := range c {
		m.kill()
	}
}

func (m *member) dir() string {
	return m.dirs[len(m.dirs)-1]
}

func (m *member) start() error {
	log, err := os.OpenFile(m.dirs[0]+".log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	m.process = exec.Command(m.command[0], append(m.command[1:], "--data-dir="+m.dir())...)
	if len(m.dirs) > 1 {
		m.process.Args = append(m.process.Args, "--initial-cluster-state=existing")
	}
	m.process.Stderr = log
	m.process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return m.process.Start()
}

func (m *member) ready(ctx context.Context) error {
	probe := http.Client{Timeout: 5 * time.Second}
	return m.retry(ctx, func() error {
		response, err := probe.Get(m.url + "/readyz")
		if err != nil {
			return err
		}
		response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("/readyz says %s", response.Status)
		}
		return nil
	})
}

// retry repeats an attempt for half a minute. Its error ends with the member's log.
func (m *member) retry(ctx context.Context, attempt func() error) (err error) {
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		if err = attempt(); err == nil || ctx.Err() != nil {
			break
		}
	}
	if err == nil {
		return nil
	}
	log, _ := os.ReadFile(m.dirs[0] + ".log")
	return fmt.Errorf("%s: %w; its log ends: %s", m.name, err, log[max(0, len(log)-1500):])
}

func (m *member) kill() {
	if m.process != nil && m.process.Process != nil {
		m.process.Process.Kill()
		m.process.Wait()
		m.process = nil
	}
}
