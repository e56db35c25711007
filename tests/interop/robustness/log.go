package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
)

const (
	sector      = 512
	batchHeader = 24
	entryHeader = 28
)

var little = binary.LittleEndian

// loggedRequests returns the writes in the order of the members' logs. Without them the validator skips watches and
// reads at a revision. Causeway's logs are rewritten as one of etcd's, which etcd's code then reads.
func (c cluster) loggedRequests(log *zap.Logger) ([]model.EtcdRequest, error) {
	var dirs []string
	for _, m := range c {
		dirs = append(dirs, m.dirs...)
	}
	if *causeway == "" {
		return report.PersistedRequests(log, dirs)
	}
	entries, err := merge(dirs)
	if err != nil {
		return nil, err
	}
	dir := dirs[0] + ".as-etcd"
	if err := os.MkdirAll(datadir.ToMemberDir(dir), 0o700); err != nil {
		return nil, err
	}
	out, err := wal.Create(log, datadir.ToWALDir(dir), nil)
	if err != nil {
		return nil, err
	}
	last := entries[len(entries)-1]
	if err := errors.Join(out.Save(&raftpb.HardState{Term: last.Term, Commit: last.Index}, entries), out.Close()); err != nil {
		return nil, err
	}
	return report.PersistedRequests(log, []string{dir})
}

// merge joins the logs, of which each lacks what its member got as a snapshot. Of two entries with one index, the one of the
// later term has replaced the other.
func merge(dirs []string) (entries []*raftpb.Entry, err error) {
	merged := map[uint64]*raftpb.Entry{}
	for _, dir := range dirs {
		log, err := read(dir)
		if err != nil {
			return nil, err
		}
		for _, entry := range log {
			known := merged[*entry.Index]
			if known != nil && *known.Term == *entry.Term && !bytes.Equal(known.Data, entry.Data) {
				return nil, fmt.Errorf("the logs differ at entry %d", *entry.Index)
			}
			if known == nil || *known.Term < *entry.Term {
				merged[*entry.Index] = entry
			}
		}
	}
	// A member that was away may have entries of an old term beyond the end.
	for entry, term := merged[1], uint64(0); entry != nil && *entry.Term >= term; entry = merged[*entry.Index+1] {
		entries, term = append(entries, entry), *entry.Term
	}
	if len(entries) == 0 {
		return nil, errors.New("no log starts at its first entry: make the run shorter")
	}
	return entries, nil
}

// read knows the formats of kvstore/server/src/disk/wal/{batch,record}.rs. It checks no checksums.
func read(dir string) (entries []*raftpb.Entry, err error) {
	segments, _ := filepath.Glob(filepath.Join(dir, "wal", "*.wal"))
	for _, path := range segments {
		segment, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		for at := sector; at < len(segment) && bytes.HasPrefix(segment[at:], []byte("btch")); {
			length := int(little.Uint32(segment[at+16:]))
			for records := segment[at+batchHeader : at+length]; len(records) > 0; {
				end := 8 + little.Uint32(records[4:])
				body := records[8:end]
				records = records[end:]
				if isEntry := len(body) > 0 && body[0] == 1; !isEntry {
					continue
				}
				entry := &raftpb.Entry{Index: new(little.Uint64(body[2:])), Term: new(little.Uint64(body[10:]))}
				if isRequest := body[1] == 0 && len(body) > 18; isRequest {
					if entry.Data, err = translate(body[18:]); err != nil {
						return nil, err
					}
				}
				for len(entries) > 0 && *entries[len(entries)-1].Index >= *entry.Index {
					entries = entries[:len(entries)-1]
				}
				entries = append(entries, entry)
			}
			at += (length + sector - 1) / sector * sector
		}
	}
	return entries, nil
}

// translate turns an entry of kvstore/server/src/core/entry.rs into etcd's.
func translate(data []byte) ([]byte, error) {
	var request pb.InternalRaftRequest
	var body proto.Message
	switch kind := data[1]; kind {
	case 1:
		request.Put = &pb.PutRequest{}
		body = request.Put
	case 2:
		request.DeleteRange = &pb.DeleteRangeRequest{}
		body = request.DeleteRange
	case 3:
		request.Txn = &pb.TxnRequest{}
		body = request.Txn
	case 4:
		request.Compaction = &pb.CompactionRequest{}
		body = request.Compaction
	case 5:
		request.LeaseGrant = &pb.LeaseGrantRequest{}
		body = request.LeaseGrant
	case 6:
		request.LeaseRevoke = &pb.LeaseRevokeRequest{}
		body = request.LeaseRevoke
	case 20, 21:
		// Members and hashes change no key.
		return nil, nil
	default:
		return nil, fmt.Errorf("an entry of kind %d, which this traffic does not cause", kind)
	}
	if err := proto.Unmarshal(data[entryHeader+int(little.Uint16(data[26:])):], body); err != nil {
		return nil, err
	}
	return proto.Marshal(&request)
}
