import FHIRCore
import JSON
import Primitives
import RecordModel

extension RecoveryHold.Reason {
    /// Those on a patient.
    package static let marks: [Self] = [.outOfDate, .wrongMerge, .mergePending, .mergeReview]

    package var isMark: Bool { Self.marks.contains(self) || self == .mergeWrite }

    /// Takes the place of `Type/id` in the keys of a patient's marks. It names no resource.
    package func subject(_ patient: String) -> Bytes { Bytes("$\(rawValue)/\(patient)".utf8) }

    /// What a mark, or an invalidated NHS number, tells the reader of a record.
    package var notice: String {
        switch self {
        case .invalidation:
            "This NHS number has been invalidated, so the records under it may be another person's. Trace the patient before you rely on them"
        case .notChecked:
            "This patient's NHS number could not be checked just now. It may have been invalidated, and the records under it may be another person's. Read them again before you rely on them"
        case .wrongMerge:
            "This patient's record was changed while it was wrongly merged with another person's. It may have that person's details, or lack some of its own. Confirm them before you rely on it"
        case .mergePending:
            "This patient has been separated from another person after a wrong merge, and the records to review are not marked yet. Anything that was written during the merge may be about the other person. Confirm it before you rely on it"
        case .mergeReview:
            "This patient was wrongly merged with another person, and some records of that time await a review. Each has its own warning. The patient may also lack entries that were filed under the other person"
        case .mergeWrite:
            "This was written while the patient was wrongly merged with another person, and has not been reviewed. It may be about that person. Confirm it before you rely on it"
        default:
            "This patient's record is out of date or has wrong details: a recovery has undone later changes, or has left a wrong change for a person to correct. This may concern allergies, medication and personal details. Confirm them before you rely on it"
        }
    }
}

extension RecoveryHold {
    /// Of the keys of all marks.
    package static let markPrefix: Bytes = prefix + "$".utf8
    /// Of the tags that reads add, and writes drop.
    package static let tagSystem: String = "urn:spine:recovery"

    /// - Parameter patient: an id or an NHS number.
    package init(_ mark: Reason, on patient: String, for write: RecordVersion) {
        precondition(mark.isMark, "\(mark) is the reason of a hold")
        self.init(on: "Patient/\(patient)", for: write, reasons: [mark])
        source = ResourceKey(write.key).map { "\($0.type).\($0.id)" }
    }

    /// nil for a hold.
    package var mark: Reason? { reasons.first(where: \.isMark) }

    /// The key of the resource whose write a mark stands for.
    package var markedRecord: Bytes? {
        mark == nil
            ? nil : source.map { Bytes($0.replacing(".", with: "/", maxReplacements: 1).utf8) }
    }

    /// The marks that stand in for one undone change. A change that moves a resource to another patient, or that ties or
    /// unties two people, marks both.
    package static func marks(before: RecordVersion?, after: RecordVersion) -> [RecoveryHold] {
        guard let key = ResourceKey(after.key), !after.isByRetention, !after.isExpunge else {
            return []
        }
        var patients: Set<String> = key.type == "Patient" ? [key.id] : []
        var tied: Set<String> = []
        for version in [before, after] {
            guard let value = version?.content?.value,
                let tree = (try? JSONParser.parse(value))?.object
            else { continue }
            let filing = Filing(tree)
            patients.formUnion(filing.subjects)
            guard Filing.personTypes.contains(key.type) else { continue }
            tied.formSymmetricDifference(
                filing.mentions.ids.union(filing.mentions.numbers).union(
                    PatientMentions.numbers(of: tree)))
        }
        return patients.union(tied).filter { ResourceID.isValid($0) }.sorted().map {
            RecoveryHold(.outOfDate, on: $0, for: after)
        }
    }

    /// The inverse of `Reason.subject`.
    static func marked(by subject: Bytes) -> (reason: Reason, resource: String)? {
        guard
            let reason = Reason.allCases.first(where: {
                $0.isMark && subject.starts(with: $0.subject(""))
            })
        else { return nil }
        let name = String(decoding: subject.dropFirst(reason.subject("").count), as: UTF8.self)
        if reason == .mergeWrite {
            return ResourceKey(Bytes(name.utf8)).map { _ in (reason, name) }
        }
        return ResourceID.isValid(name) ? (reason, "Patient/\(name)") : nil
    }

    /// The resource with a tag for each of the reasons of its patient's marks.
    package static func tagging(_ resource: JSONObject, with marks: [Reason]) -> JSONObject {
        tagging(resource, marks.map { ($0.rawValue, $0.notice) })
    }

    /// The resource with a tag for each of some other warnings.
    package static func tagging(_ resource: JSONObject, withNotices texts: [String]) -> JSONObject {
        texts.isEmpty ? resource : tagging(resource, texts.map { ("notice", $0) })
    }

    private static func tagging(_ resource: JSONObject, _ added: [(code: String, text: String)])
        -> JSONObject
    {
        var (tree, meta) = (resource, resource["meta"]?.object ?? JSONObject())
        let tags: [JSONValue] = added.map {
            ["system": .string(tagSystem), "code": .string($0.code), "display": .string($0.text)]
        }
        meta["tag"] = .array((meta["tag"]?.array ?? []).filter { !tags.contains($0) } + tags)
        tree.set("meta", to: .object(meta), after: "id")
        return tree
    }
}
