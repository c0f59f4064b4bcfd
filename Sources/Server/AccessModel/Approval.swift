import Primitives

/// A request that the two-person rule refused, as the approver sees it (docs/formats/access.md).
package struct ApprovalRequest: Hashable, Sendable {
    private static let version: UInt8 = 1

    package var cluster: UInt64
    package var actor: String
    package var operation: String
    package var keyspace: String
    /// The request's fields as text.
    package var summary: String
    /// The SHA-256 of the request's bytes.
    package var contentDigest: Bytes

    package init(
        cluster: UInt64, actor: String, operation: String, keyspace: String, summary: String,
        contentDigest: Bytes
    ) {
        self.cluster = cluster
        self.actor = actor
        self.operation = operation
        self.keyspace = keyspace
        self.summary = summary
        self.contentDigest = contentDigest
    }

    package var encoded: Bytes {
        var writer = ByteWriter()
        writer.write(Self.version)
        writer.write(cluster)
        for text in [actor, operation, keyspace, summary] { writer.writeString(text) }
        writer.writeLengthPrefixed(contentDigest)
        return writer.bytes
    }

    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        var reader = ByteReader(bytes)
        let version = try reader.read(UInt8.self, "version")
        guard version == Self.version else { throw .unsupportedVersion(UInt64(version)) }
        cluster = try reader.read(UInt64.self, "cluster")
        actor = try reader.readString("actor")
        operation = try reader.readString("operation")
        keyspace = try reader.readString("keyspace")
        summary = try reader.readString("summary")
        contentDigest = Bytes(try reader.readLengthPrefixed("contentDigest"))
        try reader.expectEnd()
    }
}

/// An approver's signature over one `ApprovalRequest`.
package struct Approval: Hashable, Sendable {
    package static let validSecondsMax: Int64 = 86_400
    package static let nonceBytes = 16
    /// Keeps the signature from being valid for anything else.
    private static let label = Bytes("spine-approval-1".utf8)

    /// The SHA-256 of the encoded request.
    package var requestDigest: Bytes
    package var expiry: UTCTime
    package var nonce: Bytes
    package var signer: String
    package var signature: Bytes = []

    package init(requestDigest: Bytes, expiry: UTCTime, nonce: Bytes, signer: String) {
        self.requestDigest = requestDigest
        self.expiry = expiry
        self.nonce = nonce
        self.signer = signer
    }

    package var signedBytes: Bytes {
        var writer = ByteWriter()
        writer.writeRaw(Self.label)
        writer.writeRaw(requestDigest)
        writer.write(expiry.microseconds)
        writer.writeRaw(nonce)
        writer.writeString(signer)
        return writer.bytes
    }

    package var encoded: Bytes { signedBytes + signature }

    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        var reader = ByteReader(bytes)
        guard try reader.readRaw(count: Self.label.count, "label").elementsEqual(Self.label) else {
            throw .invalid(field: "label", offset: 0)
        }
        requestDigest = Bytes(try reader.readRaw(count: 32, "requestDigest"))
        expiry = UTCTime(microseconds: try reader.read(UInt64.self, "expiry"))
        nonce = Bytes(try reader.readRaw(count: Self.nonceBytes, "nonce"))
        signer = try reader.readString("signer")
        signature = Bytes(try reader.readRaw(count: 64, "signature"))
        try reader.expectEnd()
    }
}
