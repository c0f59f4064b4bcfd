import RPC
import RecordModel
import StoreAPI
import WireProtocol

extension RPCCallContext: RequestOrigin {
    package var caller: Caller {
        isInProcess
            ? Caller(address: metadata.value(for: RPCMetadata.callerName)) : Caller(peer: peer)
    }

    package var requestID: String? { metadata.value(for: RPCMetadata.requestIDName) }

    /// The context for the keyspace that the client chose.
    package func request() throws(EtcdError) -> RequestContext {
        RequestContext(self, keyspace: try metadata.keyspace())
    }
}

extension HTTP1Request {
    package var origin: HTTPRequestOrigin {
        HTTPRequestOrigin(peer: peer, requestID: header(RPCMetadata.requestIDName))
    }
}

extension RPCMetadata {
    fileprivate static let requestIDName = "x-request-id"
    /// Ignored unless the call comes from within the process.
    fileprivate static let callerName = "spine-caller"

    /// The longest forwarded value. An oversized header would end a connection that many clients share.
    package static let forwardedBytesMax = 128

    /// The metadata of an in-process call that is made on behalf of `origin`.
    ///
    /// - Parameter keyspace: printable ASCII, of at most `forwardedBytesMax` bytes.
    package init(forwarding origin: any RequestOrigin, keyspace: String?) {
        self.init()
        if let keyspace { add("spine-keyspace", keyspace) }
        if let address = origin.caller.address { addIfSendable(Self.callerName, address) }
        if let id = origin.requestID, id.utf8.count <= Self.forwardedBytesMax {
            addIfSendable(Self.requestIDName, id)
        }
    }

    /// The client would rather be refused than wait for a leader: etcd's `rpctypes.MetadataRequireLeaderKey`.
    package var needsLeader: Bool { value(for: "hasleader") == "true" }

    /// The keyspace that the client chose, `default` unless it says otherwise.
    package func keyspace() throws(EtcdError) -> KeyspaceID {
        guard let name = value(for: "spine-keyspace") else { return .default }
        guard let keyspace = KeyspaceID(name: name) else { throw .unknownKeyspace(name) }
        return keyspace
    }
}
