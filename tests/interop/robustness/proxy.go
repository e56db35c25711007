package main

import (
	"bytes"
	"net"
	"sync/atomic"
	"time"
)

// cuts names the member that is cut off, by its peer URL.
type cuts struct{ member atomic.Pointer[string] }

// proxy carries the connections of other members to one member, and holds their bytes back while either end is cut off.
type proxy struct {
	url  string
	cuts *cuts
}

func newProxy(from, to string, cuts *cuts) (*proxy, error) {
	listener, err := net.Listen("tcp", from)
	if err != nil {
		return nil, err
	}
	p := &proxy{url: "http://" + from, cuts: cuts}
	go func() {
		for {
			if connection, err := listener.Accept(); err == nil {
				go p.carry(connection, to)
			}
		}
	}()
	return p, nil
}

func (p *proxy) cut(duration time.Duration) {
	p.cuts.member.Store(&p.url)
	time.Sleep(duration)
	p.cuts.member.Store(nil)
}

func (p *proxy) carry(sender net.Conn, to string) {
	defer sender.Close()
	// Both stores begin a connection with the sender's peer URLs.
	greeting := make([]byte, 4096)
	length, err := sender.Read(greeting)
	if err != nil {
		return
	}
	greeting = greeting[:length]
	receiver, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	defer receiver.Close()
	write := func(to net.Conn, data []byte) error {
		for cut := p.cuts.member.Load(); cut != nil && (*cut == p.url || bytes.Contains(greeting, []byte(*cut))); cut = p.cuts.member.Load() {
			time.Sleep(10 * time.Millisecond)
		}
		_, err := to.Write(data)
		return err
	}
	relay := func(from, to net.Conn) {
		defer to.Close()
		for buffer := make([]byte, 64<<10); ; {
			if length, err := from.Read(buffer); err != nil || write(to, buffer[:length]) != nil {
				return
			}
		}
	}
	if write(receiver, greeting) == nil {
		go relay(receiver, sender)
		relay(sender, receiver)
	}
}
