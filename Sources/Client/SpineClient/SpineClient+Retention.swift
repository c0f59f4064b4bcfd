import WireProtocol

/// What a keyspace keeps of versions that were replaced or deleted.
public enum SpineRetention: Hashable, Sendable {
    case all
    /// What etcd's clients have not compacted. Not for keyspace `fhir`.
    case uncompacted
    /// What was replaced or deleted less than so long ago; in whole seconds.
    case age(Duration)
    /// What reads of so many of the newest revisions see.
    case revisions(Int64)
}

/// Keeps what reads at its revision and above see, until it is released or its time has come.
public struct SpineHold: Hashable, Sendable {
    public var name: String
    public var revision: Int64
    /// Microseconds since 1970, by the cluster's clock.
    public var expiryMicroseconds: UInt64
}

public struct SpineRetentionStatus: Hashable, Sendable {
    public var retention: SpineRetention
    public var holds: [SpineHold]
    /// Versions that were replaced or deleted at it or before may be gone, and reads below it are refused.
    public var historyFloor: Int64
    /// Below it etcd's clients are refused.
    public var compactRevision: Int64
    public var revision: Int64
}

extension SpineClient {
    public func retention() async throws(SpineError) -> SpineRetentionStatus {
        let response = try await call(
            MethodPath.Records.retention, Spine_V1_RetentionRequest(),
            Spine_V1_RetentionResponse.self, repetition: .harmless)
        return SpineRetentionStatus(
            retention: try SpineRetention(response.policy),
            holds: response.holds.map(SpineHold.init), historyFloor: response.historyFloor,
            compactRevision: response.compactRevision, revision: response.revision)
    }

    /// Changes what the keyspace keeps. What it lets go may be gone at once, and for ever.
    ///
    /// - Parameter erasesHistory: must be true to let a keyspace of clinical records keep less than it does.
    public func setRetention(
        _ retention: SpineRetention, erasesHistory: Bool = false
    ) async throws(SpineError) {
        var request = Spine_V1_SetRetentionRequest()
        switch retention {
        case .all: request.policy.all = Spine_V1_Everything()
        case .uncompacted: request.policy.uncompacted = Spine_V1_Uncompacted()
        case .age(let age): request.policy.ageSeconds = age.components.seconds
        case .revisions(let count): request.policy.revisions = count
        }
        request.erasesHistory = erasesHistory
        _ = try await call(
            MethodPath.Records.setRetention, request, Spine_V1_SetRetentionResponse.self,
            repetition: .harmless)
    }

    /// Makes a hold, or moves the one of that name and begins its time anew.
    ///
    /// - Parameters:
    ///   - revision: nil: the newest.
    ///   - time: a second to 366 days.
    public func hold(
        _ name: String, at revision: Int64? = nil, for time: Duration
    ) async throws(SpineError) -> SpineHold {
        var request = Spine_V1_HoldRequest()
        request.name = name
        // Said again, "the newest" would be another one.
        request.revision =
            if let revision { revision } else { try await retention().revision }
        request.seconds = time.components.seconds
        return SpineHold(
            try await call(
                MethodPath.Records.hold, request, Spine_V1_HoldResponse.self, repetition: .harmless
            ).hold)
    }

    /// Ends a hold: `refused`, with gRPC status 5, where there is none.
    public func releaseHold(_ name: String) async throws(SpineError) {
        var request = Spine_V1_ReleaseHoldRequest()
        request.name = name
        _ = try await call(
            MethodPath.Records.releaseHold, request, Spine_V1_ReleaseHoldResponse.self,
            repetition: .harmful)
    }
}

extension SpineRetention {
    fileprivate init(_ wire: Spine_V1_RetentionPolicy) throws(SpineError) {
        switch wire.keeps {
        case .all: self = .all
        case .uncompacted: self = .uncompacted
        case .ageSeconds(let seconds): self = .age(.seconds(seconds))
        case .revisions(let count): self = .revisions(count)
        case nil:
            throw SpineError(
                code: .protocolViolation,
                message: "the server sent an unknown retention policy; upgrade this client")
        }
    }
}

extension SpineHold {
    fileprivate init(_ wire: Spine_V1_HoldStatus) {
        self.init(
            name: wire.name, revision: wire.revision,
            expiryMicroseconds: wire.expiresAt.microseconds)
    }
}
