import Primitives

extension FHIRFailure: WireValue {
    func write(to wire: inout ByteWriter) {
        wire.put(
            kind, code.rawValue, diagnostics, retryAfterSeconds, isStoreUnavailable,
            isDeniedByScope, challenge, deniedResource)
        // Last in a reply, where 0.5.0 neither writes nor reads it.
        switch cause {
        case .closed: wire.put(1)
        case .referredTo(let name): wire.put(2, name)
        case .onlyAsDraft: wire.put(3)
        case .memory, nil: break
        }
    }

    init(from wire: inout ByteReader) throws {
        self.init(
            try wire.take(), IssueCode(rawValue: try wire.take()) ?? .exception, try wire.take(),
            retryAfterSeconds: try wire.takeOptional())
        (isStoreUnavailable, isDeniedByScope) = try (wire.take(), wire.take())
        // The sender's `Partition.run` has seen to that.
        namesPartition = isStoreUnavailable
        (challenge, deniedResource) = try (wire.takeOptional(), wire.takeOptional())
        switch wire.remaining > 0 ? try Int(from: &wire) : 0 {
        case 1: cause = .closed
        case 2: cause = .referredTo(by: try wire.take())
        case 3: cause = .onlyAsDraft
        default: break
        }
    }
}

extension FHIRFailure.Kind: WireValue {
    /// These tags are a format that 0.5.0 reads too (docs/formats/peer-protocol.md). They do not follow a change of a response.
    private static let tags: [Self: Int] = [
        .invalidRequest: 400, .unauthenticated: 401, .denied: 403, .missing: 404, .conflicting: 409,
        .noLongerKept: 410, .unmetCondition: 412, .oversized: 413, .brokenRule: 422,
        .overQuota: 429, .fault: 500, .unavailable: 503, .outcomeUnknown: 504, .noSpace: 507,
    ]

    func write(to wire: inout ByteWriter) {
        if case .foreign(let tag) = self { return wire.put(tag) }
        guard let tag = Self.tags[self] else { preconditionFailure("\(self) has no tag") }
        wire.put(tag)
    }

    init(from wire: inout ByteReader) throws {
        let tag: Int = try wire.take()
        self = Self.tags.first { $0.value == tag }?.key ?? .foreign(tag)
    }
}
