import FHIRCore
import FHIRValidation
import JSON
import Primitives
import RecordModel
import RecordStore

/// Evidence of the patients that a request concerns, for the audit log. It errs towards naming a patient.
package struct PatientClues: Sendable {
    /// The patients that are known without a lookup.
    package private(set) var ids: Set<String> = []
    /// The patients that each stored resource is about, as far as that is known without a lookup.
    package fileprivate(set) var owners: [Bytes: Set<String>] = [:]
    /// Valid NHS numbers, which other Patients may have too. They are among `ids`.
    fileprivate var numbers: Set<String> = []
    /// Other search tokens for `Patient.identifier`.
    fileprivate var identifiers: Set<String> = []
    /// Resources whose content has not been seen.
    fileprivate var unread: Set<Bytes> = []
    /// Resources that a resource without a patient of its own refers to, each with the stored ones that do.
    fileprivate var targets: [Bytes: Set<Bytes>] = [:]
    /// Resources without a patient of their own, whose referrers may have one.
    fileprivate var unfiled: Set<Bytes> = []

    /// NHS numbers that a write has taken from a Patient, with its key and former content.
    fileprivate var ended: [(number: String, key: Bytes, patient: JSONObject)] = []

    package init() {}

    package var needsLookup: Bool {
        !(numbers.isEmpty && identifiers.isEmpty && unread.isEmpty && targets.isEmpty
            && unfiled.isEmpty && ended.isEmpty)
    }

    package mutating func add(patient id: String) { ids.insert(id) }

    package mutating func add(nhsNumber: String) {
        if numbers.contains(nhsNumber) { return }
        guard NHSNumber.isValid(nhsNumber) else {
            return add(patientIdentifier: "\(NHSNumber.system)|\(nhsNumber)")
        }
        // The registry and the locator know a patient by the number alone.
        ids.insert(nhsNumber)
        numbers.insert(nhsNumber)
    }

    /// Stands for the content of a stored Patient that names no other patient.
    package mutating func add(patient id: String, owning key: Bytes) {
        ids.insert(id)
        owners[key, default: []].insert(id)
    }

    /// Adds the NHS numbers that a Patient loses. Afterwards only the audit entry leads from them to its id.
    ///
    /// - Parameter new: nil if it is deleted.
    /// - Returns: false if it loses none.
    package mutating func addNumbers(lostBy old: JSONObject, key: Bytes, becoming new: JSONObject?)
        -> Bool
    {
        let kept: Set<String> = new.map(PatientMentions.numbers(of:)) ?? []
        // A use has room for so many, beside the id.
        let lost = PatientMentions.numbers(of: old).subtracting(kept)
            .filter { NHSNumber.isValid($0) && $0 != old["id"]?.string }.sorted().prefix(3)
        ended += lost.map { ($0, key, old) }
        return !lost.isEmpty
    }

    package mutating func add(patientIdentifier token: String) { identifiers.insert(token) }

    /// Adds a resource that may not exist. A deleted one counts by its last content.
    package mutating func add(key: Bytes) {
        if RecordTypes.personal.contains(ResourceKey(key)?.type ?? "") { unread.insert(key) }
    }

    /// - Parameter key: nil for content that is not stored.
    package mutating func add(_ content: JSONObject, key: Bytes?) { add(Filing(content), key: key) }

    package mutating func add(_ filing: Filing, key: Bytes?) {
        let (content, type, mentions) = (filing.tree, filing.type, filing.mentions)
        add(filing, asOwnerOf: key.map { [$0] } ?? [])
        guard RecordTypes.personal.contains(type) else { return }
        // Only a later version may say who a Person is.
        if type == "Person", let key { targets[key, default: []].insert(key) }
        let isAttachment = RecordTypes.attachments.contains(type)
        guard
            mentions.ids.isEmpty && mentions.numbers.isEmpty || isAttachment || type == "Provenance"
        else { return }
        let links = ResourceLink.all(
            in: type == "Provenance" ? content["target"] ?? .null : .object(content)
        ).map(\.target)
        // As in `PatientRecords.isFiled`, a target that is a Patient settles it.
        if !links.contains(where: { $0.type == "Patient" }) {
            for link in links where RecordTypes.personal.contains(link.type) {
                targets[link.key, default: []].formUnion(key.map { [$0] } ?? [])
            }
        }
        if let key, content["securityContext"] == nil, type != "Provenance",
            isAttachment || !RecordTypes.shared.contains(type)
        {
            unfiled.insert(key)
        }
    }

    /// Has the effect of `add(_:key:)` without a tree, for an indexed resource that names only its subject.
    ///
    /// - Returns: false if it has added nothing, because the tree is needed.
    package mutating func add(onlySubjectOf resource: Resource) -> Bool {
        let type: String = resource.key.type
        // These types give further clues.
        guard let text = resource.index, !Filing.personTypes.contains(type),
            !RecordTypes.attachments.contains(type), type != "Provenance",
            let id = PatientMentions.onlySubject(in: text)
        else { return false }
        add(patient: id, owning: resource.record.key)
        return true
    }

    package mutating func formUnion(_ other: PatientClues) {
        ids.add(other.ids)
        numbers.add(other.numbers)
        identifiers.add(other.identifiers)
        unread.add(other.unread)
        if !other.targets.isEmpty { targets.merge(other.targets) { $0.union($1) } }
        if !other.owners.isEmpty { owners.merge(other.owners) { $0.union($1) } }
        unfiled.add(other.unfiled)
        if !other.ended.isEmpty { ended += other.ended }
    }

    /// Saves reading the resources whose content has been added.
    package mutating func markAsRead(_ keys: [Bytes]) {
        if !unread.isEmpty { unread.subtract(keys) }
    }

    /// Saves the lookup of a number for which `PatientRecords.isUnshared` holds. It stays among `ids`.
    package mutating func markAsUnshared(_ number: String) { numbers.remove(number) }

    /// Saves the search for the referrers of a service's messages, if they and all the other resources of the request
    /// are about one NHS number. Their referrers are that service's records of the same patient.
    ///
    /// - Parameter other: the request's other clues.
    package mutating func markMessagesAsFiled(beside other: PatientClues) {
        guard !unfiled.isEmpty, let number = numbers.first, isOnly(about: number),
            other.isOnly(about: number)
        else { return }
        for key in unfiled where owners[key] != nil && key.starts(with: "Bundle/".utf8) {
            unfiled.remove(key)
        }
    }

    private func isOnly(about number: String) -> Bool {
        numbers.allSatisfy { $0 == number } && owners.values.allSatisfy { $0.contains(number) }
    }

    fileprivate mutating func add(_ filing: Filing, asOwnerOf keys: [Bytes]) {
        let mentions = filing.mentions
        ids.add(mentions.ids)
        for number in mentions.numbers { add(nhsNumber: number) }
        var people: Set<String> = mentions.ids
        if filing.type == "Person" || filing.type == "RelatedPerson" {
            // It shows the details of the person who has that number.
            for number in PatientMentions.numbers(of: filing.tree) {
                add(nhsNumber: number)
                if filing.type == "Person" { people.insert(number) }
            }
        }
        guard !keys.isEmpty else { return }
        people.add(mentions.numbers)
        guard !people.isEmpty else { return }
        if people.count > 1 {
            let subjects = filing.type == "Patient" ? [filing.id] : filing.subjects
            if !people.isDisjoint(with: subjects) { people.formIntersection(subjects) }
        }
        for key in keys { owners[key, default: []].add(people) }
    }
}

extension Set {
    /// As `formUnion`, but an empty set shares the other's storage.
    fileprivate mutating func add(_ other: Set) {
        if isEmpty { self = other } else if !other.isEmpty { formUnion(other) }
    }
}

/// The patients that an audit entry names.
package struct FoundPatients: Sendable {
    /// Sorted.
    package var ids: [String]
    /// Why there may be more.
    package var omission: String?
    /// As in `PatientClues`.
    package var owners: [Bytes: Set<String>]
}

extension PatientRecords {
    /// The results that the lookups of one request share.
    private struct Shared {
        var othersByNumber: [String: [String]] = [:]
        var referrers = AuditedReferrers()
    }

    /// The patients to whom the clues lead.
    package func patients(
        from given: PatientClues, knowing referrers: AuditedReferrers = AuditedReferrers()
    ) throws -> FoundPatients {
        var shared = Shared(referrers: referrers)
        return try patients(from: given, &shared)
    }

    /// As `patients(from:)` for each, with less work.
    package func patients(fromEach all: [PatientClues], knowing referrers: AuditedReferrers) throws
        -> [FoundPatients]
    {
        var shared = Shared(referrers: referrers)
        return try all.map { try patients(from: $0, &shared) }
    }

    private func patients(from given: PatientClues, _ shared: inout Shared)
        throws -> FoundPatients
    {
        var (clues, omission) = (given, String?.none)
        func content(of key: Bytes) throws -> JSONObject? {
            guard let value = try lastValue(of: key) else { return nil }
            let content = (try? JSONParser.parse(value))?.object
            if content == nil {
                omission = "the stored \(String(decoding: key, as: UTF8.self)) is not a resource"
            }
            return content
        }
        for key in given.unread {
            if let content = try content(of: key) { clues.add(content, key: key) }
        }
        for (key, sources) in clues.targets {
            if let content = try content(of: key) {
                clues.add(Filing(content), asOwnerOf: Array(sources))
            }
        }
        for key in clues.unfiled {
            for referrer in try shared.referrers.contents(linkingTo: key, in: self) {
                clues.add(referrer, asOwnerOf: [key])
            }
            // The index lacks former links, and some forms.
            guard let name = ResourceKey(key), name.type == "Binary" else { continue }
            let stored = try BinaryProtection(view.record(BinaryProtection.key(name.id)))
            for subject in stored.isWidelyShared ? [] : stored.subjects {
                clues.add(patient: subject, owning: key)
                if NHSNumber.isValid(subject) { clues.add(nhsNumber: subject) }
            }
        }
        var ids: Set<String> = clues.ids
        for (number, key, patient) in clues.ended where try wasHeld(number, by: patient) {
            ids.insert(number)
            clues.owners[key, default: []].insert(number)
        }
        for number in clues.numbers {
            let others: [String] =
                try shared.othersByNumber[number] ?? otherPatients(withNumber: number)
            shared.othersByNumber[number] = others
            ids.formUnion(others)
        }
        for token in clues.identifiers {
            ids.formUnion(try patients(withIdentifier: token).map(\.key.id))
        }
        return FoundPatients(ids: ids.sorted(), omission: omission, owners: clues.owners)
    }

    private func lastValue(of key: Bytes) throws -> Bytes? {
        try view.charge(SearchLimits.resourceWork)
        var last = try view.lastVersion(of: key)
        if let deletion = last, deletion.kind == .deletion {
            last = try view.lastVersion(of: key, before: deletion.modRevision)
        }
        guard case .put(let record)? = last?.kind else { return nil }
        return record.value
    }
}
