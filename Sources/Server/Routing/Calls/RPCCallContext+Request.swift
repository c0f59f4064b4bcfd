import NIOCore
import RPC
import RecordModel
import StoreAPI
import Telemetry
import WireProtocol

extension RPCCallContext: RequestOrigin {
    package var caller: Caller {
        isInProcess
            ? Caller(address: metadata.value(for: RPCMetadata.callerName)) : Caller(peer: peer)
    }

    package var isRemote: Bool {
        isInProcess
            ? metadata.value(for: RPCMetadata.remoteName) != nil
            : peer?.isLocal != true || metadata.isProxied
    }

    package var requestID: String? { metadata.value(for: RPCMetadata.requestIDName) }

    package var ticket: (any AnyObject & Sendable)? { observer }

    package var loop: (any EventLoop)? { eventLoop }

    package var isRevert: Bool { metadata.value(for: RPCMetadata.revertName) == "true" }

    package var shard: UInt32? { instruction(.shard).flatMap { UInt32($0) } }

    /// nil unless the call comes from a member.
    func instruction(_ name: ShardInstruction) -> String? {
        isInProcess ? metadata.value(for: name.rawValue) : nil
    }

    package var credentials: Credentials {
        if isInProcess, let identity = metadata.value(for: RPCMetadata.identityName) {
            return .forwarded(identity)
        }
        if let token = metadata.value(for: RPCMetadata.tokenName)
            ?? metadata.value(for: "authorization")
        {
            return Credentials(header: token)
        }
        let name =
            isInProcess
            ? metadata.binaryValue(for: RPCMetadata.certificateName).map {
                String(decoding: $0, as: UTF8.self)
            }
            : certificateName
        return name.map(Credentials.certificate) ?? .missing
    }

    /// The context for the keyspace that the client chose.
    package func request() throws(EtcdError) -> RequestContext {
        RequestContext(self, keyspace: try metadata.keyspace())
    }
}

/// Metadata that a member adds to a call for a shard.
package enum ShardInstruction: String, Sendable {
    /// The shard's number.
    case shard = "spine-shard"
    /// `RequestContext.moment` in decimal, optionally with a comma and `momentRevision`.
    case moment = "spine-moment"
    /// The ID for a new session or snapshot, which is the same in all shards.
    case session = "spine-session"
    /// Give the stored response to a write's token, and do not apply the write.
    case replayOnly = "spine-replay-only"
    /// The write also concerns other shards. Admit it, and commit it in all of them.
    case coordinate = "spine-coordinate"
    /// Only check that the caller of `Retention` is a user of the keyspace. A member sends it to itself alone.
    case admitOnly = "spine-admit-only"
}

extension Credentials {
    /// etcd's clients send the bare token, and HTTP clients may put `Bearer` before it.
    package init(header: String) {
        let hasScheme =
            header.utf8.dropFirst(6).first == 0x20 && header.prefix(6).lowercased() == "bearer"
        self = .token(hasScheme ? String(header.dropFirst(7).drop { $0 == " " }) : header)
    }

    /// A JWT has two dots, and the cluster's own tokens have one.
    package static func isJWT(_ token: String) -> Bool {
        var token: String = token
        return token.withUTF8 { text in
            let dot = UInt8(ascii: ".")
            return text.firstIndex(of: dot) != text.lastIndex(of: dot)
        }
    }
}

extension RPCStatus {
    package init(_ objection: OriginPolicy.Objection) {
        self =
            objection.isTemporary
            ? RPCStatus(EtcdError.notApplied(objection.message))
            : RPCStatus(.permissionDenied, "spine: \(objection.message)")
    }
}

extension HTTP1Request {
    package var credentials: Credentials {
        header("authorization").map(Credentials.init(header:)) ?? certificateName.map(
            Credentials.certificate) ?? .missing
    }

    package var origin: HTTPRequestOrigin {
        HTTPRequestOrigin(
            peer: peer, requestID: header(RPCMetadata.requestIDName),
            isRemote: peer?.isLocal != true || isProxied)
    }
}

extension RPCMetadata {
    fileprivate static let requestIDName = "x-request-id"
    fileprivate static let revertName = "spine-revert"
    fileprivate static let tokenName = "token"
    /// These four are ignored unless the call comes from within the process.
    fileprivate static let remoteName = "spine-remote"
    fileprivate static let callerName = "spine-caller"
    fileprivate static let identityName = "spine-identity"
    fileprivate static let certificateName = "spine-certificate-bin"
    private static let certificateNameBytesMax = 1_024
    /// As long as an identity provider's token may be.
    private static let tokenBytesMax = 16 << 10

    /// The longest forwarded value. An oversized header would end a connection that many clients share.
    package static let forwardedBytesMax = 128

    /// The metadata of an in-process call that is made on behalf of `origin`.
    ///
    /// - Parameter keyspace: printable ASCII, of at most `forwardedBytesMax` bytes.
    /// - Parameter parent: the client's trace, for an origin that has none of its own.
    package init(
        forwarding origin: any RequestOrigin, keyspace: String?, credentials: Credentials,
        parent: TraceContext? = nil
    ) {
        self.init()
        switch credentials {
        case .missing: break
        // A token that cannot be forwarded is invalid, which is not the same as absent.
        case .token(let token):
            let isSendable =
                token.utf8.count <= Self.tokenBytesMax
                && token.utf8.allSatisfy { 0x21...0x7E ~= $0 }
            add(Self.tokenName, isSendable ? token : "invalid")
        case .certificate(let name):
            addBinary(Self.certificateName, Array(name.utf8.prefix(Self.certificateNameBytesMax)))
        case .forwarded(let identity): add(Self.identityName, identity)
        }
        if let keyspace { add("spine-keyspace", keyspace) }
        if origin.isRemote { add(Self.remoteName, "true") }
        if origin.isRevert { add(Self.revertName, "true") }
        if let address = origin.caller.address { addIfSendable(Self.callerName, address) }
        if let id = origin.requestID, id.utf8.count <= Self.forwardedBytesMax {
            addIfSendable(Self.requestIDName, id)
        }
        if let parent = origin.trace?.context ?? parent {
            add(TraceContext.headerName, parent.header)
        }
    }

    /// The client would rather be refused than wait for a leader: etcd's `rpctypes.MetadataRequireLeaderKey`.
    package var needsLeader: Bool { value(for: "hasleader") == "true" }

    /// For the services of the peer port, in which a shard is a keyspace of its own.
    package func keyspaceOrShard() throws(EtcdError) -> KeyspaceID {
        if let named = value(for: "spine-keyspace").flatMap(KeyspaceID.init(nameOrShard:)) {
            return named
        }
        return try keyspace()
    }

    /// The keyspace that the client chose, `default` unless it says otherwise.
    package func keyspace() throws(EtcdError) -> KeyspaceID {
        guard let name = value(for: "spine-keyspace") else { return .default }
        guard let keyspace = KeyspaceID(name: name) else { throw .unknownKeyspace(name) }
        return keyspace
    }
}
