import FHIRCore
import FHIRPath
import FHIRValidation
import JSON
import Primitives
import RecordModel
import RecordStore

/// What protects one Binary: the record `$binary/ID` (docs/formats/fhir-records.md).
///
/// Writes only add to it, or accept a context. It is no part of the Binary, so it also covers an absent one and every version, and a new
/// link copies no content.
package struct BinaryProtection: Equatable, Sendable {
    package static let prefix: Bytes = Bytes("$binary/".utf8)
    /// The record `$label/ID` has the same form. It holds the label while the other is erased, which takes several steps.
    package static let labelPrefix: Bytes = Bytes("$label/".utf8)
    /// A Binary of more people is common material, such as a contact page. Further names and claims are not recorded.
    private static let namesMax: Int = 64

    package var isOwned: Bool = false
    package var label: Demographics.Confidentiality = .unrestricted
    /// The Patients and NHS numbers whose restriction withholds it.
    package var patients: Set<String> = []
    package var numbers: Set<String> = []
    /// For the audit log: the ids and NHS numbers of the patients whose resources have linked to it.
    package var subjects: Set<String> = []
    /// The callers who linked to it before it existed. It is owned if one of them is its author.
    package var claimants: Set<String> = []
    /// `Type/id` of its contexts that did not exist. Anybody could create one, for any patient.
    package var awaited: Set<String> = []
    /// Only in an addition: the contexts that are no longer awaited.
    package var accepted: Set<String> = []
    /// Its author may not know the earlier versions.
    package var hasSeveralAuthors: Bool = false

    package init(isOwned: Bool = false, label: Demographics.Confidentiality = .unrestricted) {
        (self.isOwned, self.label) = (isOwned, label)
    }

    /// The protection that a resource gives to the Binaries to which it links, apart from ownership.
    package init(from linker: Filing, services: [RecordOwner]) {
        label = linker.wholeLabel
        subjects = linker.type == "Patient" ? [linker.id] : linker.subjects
        if subjects.isEmpty { subjects = linker.mentions.ids.union(linker.mentions.numbers) }
        // A restriction hides a person's photo, and a service's whole record.
        if Filing.personTypes.contains(linker.type)
            || services.contains(where: {
                linker.type != "Bundle" && $0.claims(linker.type, linker.id, linker.tree)
            })
        {
            (patients, numbers) = (linker.mentions.ids, linker.mentions.numbers)
            if linker.type == "Patient" { patients = [linker.id] }
            numbers.formUnion(PatientMentions.numbers(of: linker.tree))
        }
    }

    package mutating func formUnion(_ other: BinaryProtection) {
        (isOwned, label) = (isOwned || other.isOwned, max(label, other.label))
        if patients.count + numbers.count < Self.namesMax {
            patients.formUnion(other.patients)
            numbers.formUnion(other.numbers)
        }
        if !isWidelyShared { subjects.formUnion(other.subjects) }
        if claimants.count < Self.namesMax { claimants.formUnion(other.claimants) }
        if isOwned { claimants = [] }
        accepted.formUnion(other.accepted)
        awaited = awaited.union(other.awaited).subtracting(accepted)
        hasSeveralAuthors = hasSeveralAuthors || other.hasSeveralAuthors
    }

    var isWidelyShared: Bool { subjects.count >= Self.namesMax }

    package static func key(_ id: String) -> Bytes { prefix + id.utf8 }

    /// - Throws: if the record is damaged, so that the Binary stays closed.
    package init(_ record: Record?) throws {
        guard let record else { return }
        guard record.matchesChecksum, let json = (try? JSONParser.parse(record.value))?.object
        else {
            throw SearchError(
                .damaged,
                "The record \(String(decoding: record.key, as: UTF8.self)) is damaged, so its Binary is withheld. Replace it with $unprotect, and store the resources that link to it again"
            )
        }
        func set(_ name: String) -> Set<String> {
            Set(json[name]?.array?.compactMap(\.string) ?? [])
        }
        (isOwned, subjects) = (json["owned"] == true, set("subjects"))
        label = json["label"].map { $0 == "R" ? .restricted : .veryRestricted } ?? .unrestricted
        (patients, numbers, claimants) = (set("patients"), set("numbers"), set("claimants"))
        (awaited, hasSeveralAuthors) = (set("awaited"), json["severalAuthors"] == true)
    }

    package func put(_ id: String, under prefix: Bytes = prefix) -> PutRequest {
        var json = JSONObject(["owned": .bool(isOwned)])
        if label != .unrestricted { json["label"] = label == .restricted ? "R" : "V" }
        if hasSeveralAuthors { json["severalAuthors"] = true }
        for (name, set) in [
            ("patients", patients), ("numbers", numbers), ("subjects", subjects),
            ("claimants", claimants), ("awaited", awaited),
        ]
        where !set.isEmpty {
            json[name] = .array(set.sorted().map { .string($0) })
        }
        let (key, value): (Bytes, Bytes) = (
            prefix + id.utf8, JSONValue.object(json).serialized()
        )
        return PutRequest(
            key: key, value: value,
            checksum: RecordChecksum.of(key: key, value: value, contentType: [], terms: []))
    }
}

extension PatientRecords {
    /// All that protects a Binary now.
    ///
    /// - Parameter versions: the contents whose `securityContext` counts.
    package func protection(ofBinary id: String, versions: [JSONObject], services: [RecordOwner])
        throws -> BinaryProtection
    {
        try newest { (view: SearchView) throws -> BinaryProtection in
            var found = try BinaryProtection(view.record(BinaryProtection.key(id)))
            let kept: Bytes = BinaryProtection.labelPrefix + id.utf8
            found.label = max(found.label, try BinaryProtection(view.record(kept)).label)
            if try view.binaryMigration() != .complete, !versions.allSatisfy(\.isCommonBinary) {
                var linked: BinaryProtection = try protection(byLinksTo: id, services: services)
                linked.isOwned = linked.isOwned && found.claimants.isEmpty
                found.formUnion(linked)
            }
            for version in versions { found.formUnion(try view.protection(byContextOf: version)) }
            if !found.claimants.isEmpty, let author: String = try author(ofBinary: id) {
                found.isOwned = found.claimants.contains(author)
            }
            if try versions.contains(where: { try hasStrangersContext($0, found.awaited) }) {
                found.isOwned = false
            }
            return found
        }
    }

    /// The writer of its newest content; nil if that was written without authentication.
    package func author(ofBinary id: String) throws -> String? {
        try lastPut(Bytes("Binary/\(id)".utf8))?.authorship.author
    }

    private func lastPut(_ key: Bytes) throws -> RecordVersion? {
        try newest { (view: SearchView) throws -> RecordVersion? in
            guard let last: RecordVersion = try view.lastVersion(of: key) else { return nil }
            return try last.content == nil
                ? view.lastVersion(of: key, before: last.modRevision) : last
        }
    }

    /// Whether an awaited `securityContext` has been stored, and the Binary's author has neither created nor last changed it.
    package func hasStrangersContext(_ binary: JSONObject, _ awaited: Set<String>) throws -> Bool {
        guard !awaited.isEmpty, let context: ResourceURL = binary.securityContext,
            awaited.contains(context.name), let last: RecordVersion = try lastPut(context.key),
            let created: Revision = last.content?.createRevision
        else { return false }
        let author: String? = try author(ofBinary: binary["id"]?.string ?? "")
        return try last.authorship.author != author
            && newest {
                try $0.lastVersion(of: context.key, before: Revision(created.rawValue + 1))
            }
            .map { $0.content != nil && $0.authorship.author == author } != true
    }

    /// The ids and NHS numbers of the person whom one of the `subjects` names.
    package func names(ofPerson name: String) throws -> Set<String> {
        let ids: Set<String> = try patients(named: name)
        return try ids.union(ids.flatMap(numbers(of:)))
    }

    /// - Parameter name: one of the `subjects`.
    package func has(_ binary: JSONObject, inRecordOf name: String) throws -> Bool {
        try FHIRNode(resource: .object(binary)).map { try contains($0, patients(named: name)) }
            ?? false
    }

    private func patients(named name: String) throws -> Set<String> {
        try linked(to: (NHSNumber.isValid(name) ? holders(of: name) : []).union([name]))
    }

    /// The ids of the Binaries that have the resource as their `securityContext`.
    package func binaries(inContext key: Bytes) throws -> Set<String> {
        try newest { (view: SearchView) throws -> Set<String> in
            let indexed: [Bytes] = try view.positions(linkingTo: key, limit: .max).map {
                try view.reader.derivedEntry(at: $0).key
            }
            let others: [Bytes] = try view.unindexed(
                prefix: Bytes("Binary/".utf8), having: view.clauses(linkingTo: [key])
            ).map(\.key)
            let found: [Bytes] = try (indexed + others + view.foreignDependents(of: key)).filter {
                try $0.starts(with: "Binary/".utf8) && current($0)?.tree.securityContext?.key == key
            }
            return Set(found.compactMap { ResourceKey($0)?.id })
        }
    }
}

extension SearchView {
    /// A context that is not stored owns nothing. A deleted one still counts, and a person's label does not extend to
    /// their records.
    package func protection(byContextOf binary: JSONObject) throws -> BinaryProtection {
        guard let context: ResourceURL = binary.securityContext else {
            return BinaryProtection(
                isOwned: binary["securityContext"].flatMap(PatientMentions.number(ofReference:))
                    != nil)
        }
        if Filing.personTypes.contains(context.type) { return BinaryProtection(isOwned: true) }
        guard let target = try lastContent(at: context.name) else {
            return BinaryProtection(isOwned: context.base == nil && erased[context.key] != nil)
        }
        return BinaryProtection(isOwned: context.base == nil, label: Filing(target.tree).wholeLabel)
    }
}

extension ResourceURL {
    package var name: String { "\(type)/\(id)" }
}

extension JSONObject {
    package var securityContext: ResourceURL? {
        self["securityContext"]?["reference"]?.string.flatMap(ResourceURL.init)
    }

    /// Whether a Binary is an organisation's material, such as a logo, which takes no protection from links.
    package var isCommonBinary: Bool { securityContext?.type == "Organization" }
}

extension Filing {
    /// The links to Binaries in any element, entry or narrative. Those under any base count, because a client chooses its
    /// `Host`, and a restore may rename the base.
    package var binaryLinks: [ResourceURL] {
        var links: [ResourceURL] = []
        Self.findBinaries(in: .object(tree), &links)
        // These only mention a Binary.
        return links.isEmpty || ["Provenance", "AuditEvent", "Binary"].contains(type) ? [] : links
    }

    /// The rest of a longer text is content or a fragment, unless it is a narrative.
    private static let linkBytesMax: Int = 16 << 10

    private static func findBinaries(in json: JSONValue, _ links: inout [ResourceURL]) {
        switch json {
        case .array(let values): for value in values { findBinaries(in: value, &links) }
        case .object(let object):
            object.members.withUnsafeBufferPointer { (members) -> Void in
                for index in members.indices {
                    if case .string(let text) = members[index].value {
                        if mayNameBinary(text) { links += binaries(in: text) }
                    } else {
                        findBinaries(in: members[index].value, &links)
                    }
                }
            }
        case .string(let text) where mayNameBinary(text): links += binaries(in: text)
        default: break
        }
    }

    @inline(__always)
    private static func mayNameBinary(_ text: String) -> Bool {
        guard text.utf8.count > "Binary/".utf8.count else { return false }
        let hasMark: Bool? = text.utf8.withContiguousStorageIfAvailable {
            (bytes: UnsafeBufferPointer<UInt8>) -> Bool in
            let isNarrative: Bool = bytes[0] == UInt8(ascii: "<")
            return hasBinaryMark(isNarrative ? bytes : .init(rebasing: bytes.prefix(linkBytesMax)))
        }
        return hasMark != false
    }

    @inline(never)
    private static func binaries(in text: String) -> [ResourceURL] {
        var texts: [String] = [String(decoding: text.utf8.prefix(linkBytesMax), as: UTF8.self)]
        if text.utf8.first == UInt8(ascii: "<") {
            _ = NarrativeLinks.rewrite(text) {
                texts.append(resolvingCharacterReferences(in: $0))
                return nil
            }
        }
        return texts.compactMap(ResourceURL.init).filter { $0.type == "Binary" }
    }

    /// False if a stored value has no `binaryLinks`, which saves parsing it.
    package static func mayLinkToBinary(_ value: Bytes) -> Bool {
        value.withUnsafeBufferPointer(hasBinaryMark)
    }

    /// Whether the text has `Binary/`, or an escape that may be a part of it.
    private static func hasBinaryMark(_ text: UnsafeBufferPointer<UInt8>) -> Bool {
        let raw = UnsafeRawBufferPointer(text)
        var start: Int = 0
        while start + 1 < text.count {
            let end: Int = min(start + 8, text.count - 1)
            // The last word overlaps the one before it.
            let offset: Int = min(start, text.count - 8)
            if offset < 0
                || mayStartMark(raw.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
            {
                for at in start..<end where isMark(at: at, in: text) { return true }
            }
            start = end
        }
        return false
    }

    /// Whether one of the eight bytes is `B`, `%` or `&`.
    @inline(__always)
    private static func mayStartMark(_ word: UInt64) -> Bool {
        let ones: UInt64 = 0x0101_0101_0101_0101
        // The byte becomes zero, and the subtraction sets the top bit of that.
        func matches(_ byte: UInt64) -> UInt64 {
            let rest: UInt64 = word ^ (ones &* byte)
            return (rest &- ones) & ~rest
        }
        let found: UInt64 = matches(0x42) | matches(0x25) | matches(0x26)
        return found & (ones &* 0x80) != 0
    }

    /// - Parameter at: not the last index.
    private static func isMark(at: Int, in text: UnsafeBufferPointer<UInt8>) -> Bool {
        switch text[at] {
        case UInt8(ascii: "B"):
            text[at + 1] == UInt8(ascii: "i")
                && (text[at...].starts(with: "Binary/".utf8)
                    || text[at...].starts(with: "Binary\\".utf8))
        case UInt8(ascii: "%"): "24567".utf8.contains(text[at + 1])
        case UInt8(ascii: "&"): text[at + 1] == UInt8(ascii: "#")
        default: false
        }
    }

    /// Replaces `&#98;` and `&#x62;` (XML 1.0, section 4.1).
    private static func resolvingCharacterReferences(in attribute: String) -> String {
        let parts: [Substring] = attribute.split(separator: "&", omittingEmptySubsequences: false)
        return parts.dropFirst().reduce(into: String(parts[0])) { (text: inout String, part) in
            let name: Substring = part.prefix { $0 != ";" }
            let code: UInt8? =
                name.hasPrefix("#x")
                ? UInt8(name.dropFirst(2), radix: 16)
                : name.hasPrefix("#") ? UInt8(name.dropFirst()) : nil
            text +=
                code.map { "\(Unicode.Scalar($0))\(part.dropFirst(name.count + 1))" } ?? "&\(part)"
        }
    }
}
