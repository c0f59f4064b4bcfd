import RecordModel

/// An ETag of this server: `W/"17"`, a version of a resource. `"17"` is taken for the same.
package enum EntityTag {
    package static func text(_ version: Revision) -> String { "W/\"\(version)\"" }

    package static func parse(_ text: String) -> Revision? {
        var rest = text[...]
        if rest.hasPrefix("W/") { rest = rest.dropFirst(2) }
        guard rest.count >= 3, rest.hasPrefix("\""), rest.hasSuffix("\"") else { return nil }
        return version(rest.dropFirst().dropLast())
    }

    /// A versionId: the decimal digits of a revision, as this server writes them.
    package static func version(_ text: some StringProtocol) -> Revision? {
        guard let number = Int64(text), number > 0, String(number) == String(text) else {
            return nil
        }
        return Revision(number)
    }
}

/// What must be true of the present version for a write to happen.
package enum Precondition: Hashable, Sendable {
    case none
    case version(Revision)
    case exists
    case absent

    package init(ifMatch: String?, ifNoneMatch: String?) throws(FHIRFailure) {
        switch (ifMatch, ifNoneMatch) {
        case (nil, nil): self = .none
        case ("*", nil): self = .exists
        case (nil, "*"): self = .absent
        case (let tag?, nil):
            guard let version = EntityTag.parse(tag) else {
                throw FHIRFailure(
                    .invalidRequest, .value, "If-Match takes one ETag such as W/\"17\", or *")
            }
            self = .version(version)
        default:
            throw FHIRFailure(
                .invalidRequest, .notSupported,
                "A write takes either If-Match or If-None-Match: *. Send only one, and no ETag in If-None-Match"
            )
        }
    }

    /// The inverse of `compares`; nil for a compare of another form.
    package init?(_ compare: Compare) {
        switch (compare.relation, compare.target) {
        case (.equal, .modRevision(let version)): self = .version(version)
        case (.greater, .createRevision(Revision.none)): self = .exists
        case (.equal, .createRevision(Revision.none)): self = .absent
        default: return nil
        }
    }

    /// The key still has this record, or still has none.
    package init(unchanged record: Record?) {
        self = record.map { .version($0.modRevision) } ?? .absent
    }

    package func compares(_ key: [UInt8]) -> [Compare] {
        switch self {
        case .none: []
        case .version(let version):
            [Compare(range: .key(key), relation: .equal, target: .modRevision(version))]
        case .exists:
            [Compare(range: .key(key), relation: .greater, target: .createRevision(.none))]
        case .absent:
            [Compare(range: .key(key), relation: .equal, target: .createRevision(.none))]
        }
    }

    /// - Parameter current: nil if there is no resource.
    package func isMet(by current: Revision?) -> Bool {
        switch self {
        case .none: true
        case .version(let version): current == version
        case .exists: current != nil
        case .absent: current == nil
        }
    }

    /// For a conditional interaction whose criteria match nothing.
    package func checkWithoutMatch(_ type: String) throws(FHIRFailure) {
        guard isMet(by: nil) else {
            throw FHIRFailure(.unmetCondition, .conflict, "No \(type) matches")
        }
    }

    package func failure(_ type: String, _ id: String) -> FHIRFailure {
        switch self {
        case .absent: FHIRFailure(.unmetCondition, .conflict, "\(type)/\(id) exists already")
        default:
            FHIRFailure(
                .unmetCondition, .conflict,
                "\(type)/\(id) is not at the version in If-Match. Read it again, and repeat the change with its current ETag"
            )
        }
    }
}
