import FHIRCore
import JSON
import Primitives
import RecordModel

/// Stands in for one protecting write that a restore or revert has undone (docs/formats/fhir-records.md).
///
/// It is a record beside its resource, in the same group. A group that has one also has the record `marker`.
/// A *mark* is stored in the same way beside a Patient, and only makes responses warn (`RecoveryHold+Marks.swift`).
package struct RecoveryHold: Hashable, Sendable {
    package enum Reason: String, CaseIterable, Sendable {
        case release, dispense, claim, cancellation
        case optOut = "opt-out"
        case restriction
        case strictRestriction = "strict-restriction"
        case death, invalidation, merge
        /// Another Patient was merged into this one.
        case mergeTarget = "merge-target"
        case withdrawal, erasure
        /// The Patient's `replaced-by` link was removed, or led elsewhere.
        case unmerge
        // Each of these is the only reason of a mark.
        case outOfDate = "out-of-date"
        case wrongMerge = "wrong-merge"
        // So is each of these (`RecoveryHold+Reviews.swift`). The last is on a resource, and not on a patient.
        case mergePending = "merge-pending"
        case mergeReview = "merge-review"
        case mergeWrite = "merge-write"
        /// Never stored: a read could not look its patient up.
        case notChecked = "unchecked"
    }

    /// The most that one call lists, places or clears.
    package static let batchMax = 200
    package static let marker = Bytes("$holds".utf8)
    package static let prefix = Bytes("$hold/".utf8)

    /// `Type/id`.
    package var resource: String
    /// Of the lost write, like `time` and `actor`.
    package var revision: Revision
    package var time: UTCTime
    package var actor: String?
    package var reasons: Set<Reason>
    /// The NHS number of a Task or Consent, which may not exist after the recovery.
    package var patient: String?
    /// The ids of the other Patients of a merge.
    package var linked: [String] = []
    /// For the survivor of a merge: the id of the written Patient. It is part of the key, because `revision` may be another
    /// partition's. For a mark: `Type.id` of the written resource.
    package var source: String?
    /// For a review: when the Patients were merged; nil if that is unknown.
    package var since: UTCTime?

    package init(on resource: String, for lost: RecordVersion, reasons: Set<Reason>) {
        (self.resource, self.reasons) = (resource, reasons)
        (revision, actor) = (lost.modRevision, lost.authorship.author)
        time = UTCTime(microseconds: lost.timestamp.microseconds)
    }

    /// A value that cannot be read counts as an erasure, so that it withholds until it is cleared.
    ///
    /// - Returns: nil if the key is not a hold's.
    package init?(key: Bytes, value: Bytes) {
        guard key.starts(with: Self.prefix), let slash = key.lastIndex(of: UInt8(ascii: "/")),
            slash > Self.prefix.count, case let held = Bytes(key[Self.prefix.count..<slash]),
            case let marked = Self.marked(by: held), marked != nil || ResourceKey(held) != nil,
            case let fields = String(decoding: key[(slash + 1)...], as: UTF8.self).split(
                separator: ".", maxSplits: 1
            ).map(String.init),
            let number = fields.first.flatMap({ Int64($0) }),
            key == Self.key(held, Revision(number), fields.dropFirst().first)
        else { return nil }
        source = fields.dropFirst().first
        let json = (try? JSONParser.parse(value)) ?? .null
        (resource, revision) = (String(decoding: held, as: UTF8.self), Revision(number))
        time = (try? UTCTime(parsing: json["time"]?.string ?? "")) ?? UTCTime(microseconds: 0)
        (actor, patient) = (json["actor"]?.string, json["patient"]?.string)
        since = json["since"]?.string.flatMap { try? UTCTime(parsing: $0) }
        linked = (json["linked"]?.array ?? []).compactMap(\.string)
        let named = (json["reasons"]?.array ?? []).map {
            $0.string.flatMap(Reason.init) ?? .erasure
        }
        reasons =
            named.isEmpty
            ? [.erasure] : Set(named.map { $0.isMark || $0 == .notChecked ? .erasure : $0 })
        if let marked { (resource, reasons) = (marked.resource, [marked.reason]) }
    }

    package var resourceKey: Bytes { Bytes(resource.utf8) }
    package var key: Bytes {
        let held: Bytes? = mark.map { $0.subject($0 == .mergeWrite ? resource : markedPatient) }
        return Self.key(held ?? resourceKey, revision, source)
    }

    package var value: Bytes {
        var json = JSONObject([
            "reasons": .array(reasons.names.map(JSONValue.string)), "time": .string("\(time)"),
        ])
        if let actor { json["actor"] = .string(actor) }
        if let patient { json["patient"] = .string(patient) }
        if let since { json["since"] = .string("\(since)") }
        if !linked.isEmpty { json["linked"] = .array(linked.map(JSONValue.string)) }
        return JSONValue.object(json).serialized()
    }

    /// Whether the key is a hold's or the marker.
    package static func isOwn(_ key: some Collection<UInt8>) -> Bool {
        key.starts(with: prefix) || key.elementsEqual(marker)
    }

    package static func prefix(on resource: Bytes) -> Bytes { prefix + resource + "/".utf8 }

    private static func key(_ resource: Bytes, _ revision: Revision, _ source: String?) -> Bytes {
        prefix(on: resource) + "\(revision.rawValue)\(source.map { "." + $0 } ?? "")".utf8
    }

    package var lifting: (held: Bytes, deletion: Operation) {
        (resourceKey, .deleteRange(DeleteRangeRequest(range: .key(key))))
    }

    /// Deletes the holds that stand in for one write, if there are any.
    ///
    /// - Parameter tree: the content that it wrote; nil for a deletion.
    package static func lifting(_ resource: Bytes, tree: JSONObject?, of revision: Revision)
        -> [(held: Bytes, deletion: Operation)]
    {
        var holds: [(Bytes, String?)] = [(resource, nil)]
        if let survivor = tree.flatMap(PatientIdentity.successor) {
            holds.append((Bytes("Patient/\(survivor)".utf8), ResourceKey(resource)?.id))
        }
        return holds.map {
            ($0, .deleteRange(DeleteRangeRequest(range: .key(key($0, revision, $1)))))
        }
    }
}

extension PartitionLayout {
    /// Where the holds on a resource are. The survivor of a merge may be in another partition than the write.
    package func partition(holding resource: Bytes, writtenIn partition: Int) -> Int {
        resource.starts(with: "Patient/".utf8) ? directory(of: resource).partition : partition
    }
}

extension [RecoveryHold] {
    package var reasons: Set<RecoveryHold.Reason> { Set(flatMap(\.reasons)) }
}

extension Set<RecoveryHold.Reason> {
    package var names: [String] { RecoveryHold.Reason.allCases.filter(contains).map(\.rawValue) }

    package var restriction: Demographics.Confidentiality {
        contains(.strictRestriction)
            ? .veryRestricted : contains(.restriction) ? .restricted : .unrestricted
    }

    /// For a client whose request the holds refuse.
    package func explanation(for subject: String) -> String {
        "\(subject) is held after a recovery, which undid a later change (\(names.joined(separator: ", "))). "
            + "Treat that change as in force. An operator ends the hold with `spinectl backup replay` or `spinectl backup holds clear`"
    }
}
