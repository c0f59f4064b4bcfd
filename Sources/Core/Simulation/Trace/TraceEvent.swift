import JSON
import Consensus
import Primitives

/// One line of a group's trace, in the vocabulary of etcd-io/raft's `state_trace.go`; the format is
/// `docs/formats/trace.md`.
struct TraceEvent {
    enum Name: String, CaseIterable {
        case initState = "InitState"
        case becomeCandidate = "BecomeCandidate"
        case becomeFollower = "BecomeFollower"
        case becomeLeader = "BecomeLeader"
        case commit = "Commit"
        case replicate = "Replicate"
        case ready = "Ready"
        case sendAppendEntriesRequest = "SendAppendEntriesRequest"
        case receiveAppendEntriesRequest = "ReceiveAppendEntriesRequest"
        case sendAppendEntriesResponse = "SendAppendEntriesResponse"
        case receiveAppendEntriesResponse = "ReceiveAppendEntriesResponse"
        case sendRequestVoteRequest = "SendRequestVoteRequest"
        case receiveRequestVoteRequest = "ReceiveRequestVoteRequest"
        case sendRequestVoteResponse = "SendRequestVoteResponse"
        case receiveRequestVoteResponse = "ReceiveRequestVoteResponse"
    }

    var name: Name
    var server: ReplicaID
    /// How the server stands: before the event where it receives something, else after it.
    var state: TracedServer
    var message: TraceMessage?
    var voters: [ReplicaID]
    /// Microseconds of virtual time.
    var time: UInt64

    var line: String {
        let stored: JSONValue = [
            "term": .integer(state.term.rawValue), "vote": .string(state.vote?.traceName ?? "0"),
            "commit": .integer(state.commit.rawValue),
        ]
        var event = JSONObject([
            "name": .string(name.rawValue), "nid": .string(server.traceName), "state": stored,
            "role": .string(state.role.rawValue), "log": .integer(state.log.rawValue),
            "conf": [.array(voters.map { .string($0.traceName) }), []],
        ])
        event["msg"] = message?.json
        let line: JSONValue = ["tag": "trace", "ts": .integer(time), "event": .object(event)]
        return String(decoding: line.serialized(), as: UTF8.self)
    }
}

/// What a line says of the message that is sent or received.
struct TraceMessage {
    enum Kind: String, CaseIterable {
        case vote = "MsgVote"
        case voteResponse = "MsgVoteResp"
        case append = "MsgApp"
        case appendResponse = "MsgAppResp"
        case heartbeat = "MsgHeartbeat"
        case heartbeatResponse = "MsgHeartbeatResp"
    }

    var kind: Kind
    var term: Term
    var from: ReplicaID
    var to: ReplicaID
    var entries: UInt64 = 0
    var logTerm = Term.zero
    var index = LogIndex.zero
    var commit = LogIndex.zero
    var isReject = false
    var rejectHint = LogIndex.zero

    init(_ kind: Kind, term: Term, from: ReplicaID, to: ReplicaID) {
        self.kind = kind
        self.term = term
        self.from = from
        self.to = to
    }

    fileprivate var json: JSONValue {
        [
            "type": .string(kind.rawValue), "term": .integer(term.rawValue),
            "from": .string(from.traceName), "to": .string(to.traceName),
            "entries": .integer(entries), "logTerm": .integer(logTerm.rawValue),
            "index": .integer(index.rawValue), "commit": .integer(commit.rawValue), "vote": "0",
            "reject": .bool(isReject), "rejectHint": .integer(rejectHint.rawValue),
        ]
    }
}

extension ReplicaID {
    fileprivate var traceName: String { String(rawValue) }
}
