import AccessModel
import FHIRCore
import FHIRSearch
import Foundation
import JSON
import NHSRecords
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore

/// Archived changes in clinical terms, by patient and organisation (docs/reference/recovery.md).
///
/// A change does not say which medicines a prescription has, nor which practice a patient has. The report is therefore
/// made in two rounds: `add` the transactions, then `lookUp` those facts. Both meet in sorted scratch files.
package final class ImpactReport {
    package struct Line: Codable, Sendable {
        /// A Patient's id or an NHS number.
        package var patient: String?
        package var time: UTCTime
        package var kind: String
        package var description: String
        /// The ODS codes in whose files it is.
        package var organisations: [String] = []
        package var keyspace: String
        package var key: String
        package var revision: Int64
        package var actor: String?
        package var trusted: Bool
        package var note: String?
    }

    package struct Summary: Codable, Sendable {
        package var transactions = 0
        /// Those of `transactions` that were stored after the trusted time.
        package var untrusted = 0
        /// Further transactions, which the operator attributes to the attack.
        package var excluded = 0
        /// The number of lines, other than `kept` and those of `wrongMergeKind`.
        package var changes = 0
        /// The lines about changes that a revert leaves in their records.
        package var kept = 0
        package var kinds: [String: Int] = [:]
        package var gaps: [LaterTransactions.Gap] = []
        /// The writes that the archive, and so the list, may lack at its end; nil if it provably has all.
        package var unproved: String?
    }

    /// In both sorters, a fact precedes the lines that need it.
    private enum Entry: Codable {
        case line(Line, ClinicalChange?)
        case medicines([String: String])
        case practice(String?, keyspace: String)
    }

    package static let wrongMergeKind: String = "write in a wrong merge"

    package var summary = Summary()
    package let workspace: Workspace
    private let keepsLines: Bool
    private var byOrder: ExternalSorter
    private let byPatient: ExternalSorter
    /// The hashes of the keys to look up, in few enough bits to bound the memory. A false hit only costs time.
    package private(set) var wanted: Set<UInt32> = []
    /// By ODS code, from the archived directory.
    private(set) var names: [String: String] = [:]
    private let encoder = JSONEncoder()
    private let decoder = JSONDecoder()

    /// - Parameter keepsLines: false if only `summary` is needed.
    package init(workspace: Workspace, keepsLines: Bool = true) {
        (self.workspace, self.keepsLines) = (workspace, keepsLines)
        byOrder = ExternalSorter(scratch: workspace.scratch)
        byPatient = ExternalSorter(scratch: workspace.scratch)
    }

    /// The FHIR layer's own records have no lines, except one for each import of organisations.
    ///
    /// - Parameters:
    ///   - note: for the operator. Organisations do not get it.
    ///   - isInWrongMerge: the lines say that the transaction may be about another person.
    package func add(
        _ transaction: ArchivedTransaction, note: String? = nil, isInWrongMerge: Bool = false
    ) throws {
        var lines = Self.lines(of: transaction, note: note)
        guard !lines.isEmpty else { return }
        for index in lines.indices where isInWrongMerge {
            let prefix: String = "may be about another person, check before you send it again: "
            let kind: String = lines[index].0.kind
            lines[index].0.description = prefix + lines[index].0.description
            lines[index].1?.kind = prefix + kind
        }
        summary.transactions += 1
        summary.changes += lines.count
        if !transaction.isTrusted { summary.untrusted += 1 }
        try add(lines)
    }

    /// Selected changes to records that a revert keeps.
    package func addKept(_ transaction: ArchivedTransaction) throws {
        for (var line, var change) in Self.lines(of: transaction, note: nil) {
            let prefix =
                line.kind == "restriction eased"
                ? "the record is kept, and gets its label back: " : "not undone, check the record: "
            change?.kind = prefix + line.kind
            (line.kind, line.description) = ("not undone", prefix + line.description)
            summary.kept += 1
            try add([(line, change)])
        }
    }

    /// Tells the practice of each patient of a wrong merge about each write in it.
    ///
    /// The write's key and contents may identify the other person, so only the note has the key.
    package func add(_ merges: MergeReview) throws {
        let kind: String = Self.wrongMergeKind
        try merges.forEach { write in
            let type: String = ResourceKey(write.key).map { "\($0.type)" } ?? "record"
            let record: String = String(decoding: write.key, as: UTF8.self)
            for patient in write.join.patients {
                let line = Line(
                    patient: patient, time: write.time, kind: kind,
                    description:
                        "\(kind) (\(type)): it may be about this patient or another person; check whose it is before you rely on it or send it again",
                    keyspace: write.join.base, key: "Patient/\(patient)", revision: write.revision,
                    actor: write.actor, trusted: write.isTrusted,
                    note: "\(record) in \(write.group.whole): \(write.reason)")
                let change: ClinicalChange? =
                    ClinicalChange.all(type: "Patient", id: patient, before: nil, after: nil).first
                try add([(line, change)])
            }
        }
    }

    private func add(_ lines: [(Line, ClinicalChange?)]) throws {
        for (line, change) in lines {
            summary.kinds[line.kind, default: 0] += 1
            guard keepsLines else { continue }
            if let order = change?.order {
                wanted.insert(Self.hash("Bundle/\(order)".utf8))
                try store(.line(line, change), in: byOrder, "\(line.keyspace) \(order)", line.time)
                continue
            }
            if let patient = line.patient { wanted.insert(Self.hash("Patient/\(patient)".utf8)) }
            try store(.line(line, change), in: byPatient, line.patient, line.time)
        }
    }

    package func wants(_ key: ArraySlice<UInt8>) -> Bool {
        key.starts(with: OrganisationList.keyPrefix) || wanted.contains(Self.hash(key))
    }

    /// The codes, each with its name if the directory has one.
    package func named(_ codes: [String]) -> String {
        codes.map { code in names[code].map { "\(code) (\($0))" } ?? code }.joined(separator: " ")
    }

    /// Takes a version of a FHIR base that the attacker has not written.
    package func learn(_ version: RecordVersion, in keyspace: KeyspaceID, practices: Bool = true)
        throws
    {
        if practices, version.key.starts(with: OrganisationList.keyPrefix),
            case .put(let page) = version.kind
        {
            names.merge(OrganisationList.names(inPage: page.value)) { $1 }
        }
        guard wants(version.key[...]), let key = ResourceKey(version.key),
            let tree = Self.tree(version)
        else { return }
        let base = keyspace.whole.name
        if key.type == "Patient", practices {
            try store(
                .practice(ClinicalChange.practice(of: tree), keyspace: base), in: byPatient, key.id,
                UTCTime(microseconds: version.timestamp.microseconds))
        } else if key.type == "Bundle" {
            try store(
                .medicines(ClinicalChange.medicines(inOrder: .object(tree))), in: byOrder,
                "\(base) \(key.id)", UTCTime(microseconds: 0))
        }
    }

    /// By patient and time. Lines without a patient come last.
    package func forEach(_ body: (Line) throws -> Void) throws {
        try nameMedicines()
        var practices: [String: String?] = [:]
        try read(byPatient) { entry, isFirst in
            if isFirst { practices = [:] }
            if case .practice(let code, let keyspace) = entry {
                practices.updateValue(code, forKey: keyspace)
            }
            guard case .line(var line, let change) = entry else { return }
            if change?.concernsPractice == true, let code = Self.practice(for: line, practices) {
                line.organisations.append(code)
            }
            // A code becomes a file's name.
            line.organisations = line.organisations.filter { ServiceGrant.isOrganisation($0) }
            try body(line)
        }
    }

    /// The SCR may be in another base than PDS. A tenant's Patient must not attract its lines, so the bases must agree.
    private static func practice(for line: Line, _ practices: [String: String?]) -> String? {
        if let own = practices[line.keyspace] { return own }
        guard line.key.hasSuffix("/scr-\(line.patient ?? "")"), Set(practices.values).count == 1
        else { return nil }
        return practices.first?.value
    }

    private func nameMedicines() throws {
        var medicines: [String: String] = [:]
        try read(byOrder) { entry, isFirst in
            if isFirst { medicines = [:] }
            if case .medicines(let names) = entry { medicines.merge(names) { first, _ in first } }
            guard case .line(var line, let change?) = entry else { return }
            line.description = change.text(medicines: medicines)
            try store(.line(line, nil), in: byPatient, line.patient, line.time)
        }
        byOrder = ExternalSorter(scratch: workspace.scratch)
    }

    private func store(_ entry: Entry, in sorter: ExternalSorter, _ group: String?, _ time: UTCTime)
        throws
    {
        let rank: UInt8 = if case .line = entry { 1 } else { 0 }
        let name: Bytes = group.map { Bytes($0.utf8) } ?? [0xFF]
        let key: Bytes = name + [0] + ExternalSorter.ordered(time.microseconds) + [rank]
        try sorter.add(key: key[...], value: Bytes(try encoder.encode(entry))[...])
    }

    private func read(_ sorter: ExternalSorter, _ body: (Entry, _ startsGroup: Bool) throws -> Void)
        throws
    {
        let cursor = try sorter.cursor()
        var group: ArraySlice<UInt8>?
        while let (key, value) = try cursor.next() {
            try body(try decoder.decode(Entry.self, from: Data(value)), key.dropLast(9) != group)
            group = key.dropLast(9)
        }
    }

    private static func hash(_ key: some Sequence<UInt8>) -> UInt32 {
        CRC32C.checksum(Bytes(key)) >> 8
    }

    private static func tree(_ version: RecordVersion?) -> JSONObject? {
        guard case .put(let record)? = version?.kind else { return nil }
        return (try? JSONParser.parse(record.value))?.object ?? JSONObject()
    }

    private static func lines(of transaction: ArchivedTransaction, note: String?) -> [(
        Line, ClinicalChange?
    )] {
        var lines: [(Line, ClinicalChange?)] = []
        for change in transaction.changes {
            let (after, isFHIR) = (change.after, transaction.keyspace.isFHIR)
            if after.isByRetention { continue }
            if isFHIR, after.key.first == UInt8(ascii: "$"),
                !after.key.starts(with: OrganisationList.headPrefix)
            {
                continue
            }
            let verb = after.isExpunge ? "erased" : after.kind == .deletion ? "deleted" : "written"
            var line = Line(
                time: transaction.time, kind: "record \(verb)", description: "record \(verb)",
                keyspace: transaction.keyspace.whole.name,
                key: String(validating: after.key, as: UTF8.self) ?? "0x" + Hex.encode(after.key),
                revision: after.modRevision.rawValue, actor: transaction.actor,
                trusted: transaction.isTrusted, note: note)
            guard isFHIR, let key = ResourceKey(after.key) else {
                lines.append((line, nil))
                continue
            }
            for clinical in ClinicalChange.all(
                type: key.type, id: key.id, before: tree(change.before), after: tree(after),
                isExpunge: after.isExpunge,
                followsDeletion: change.before != nil && change.before?.content == nil)
            {
                (line.kind, line.description) = (clinical.kind, clinical.text())
                line.organisations = clinical.organisations
                let patients: [String?] = clinical.patients
                for patient in patients.isEmpty ? [nil] : patients {
                    line.patient = patient
                    lines.append((line, clinical))
                }
            }
        }
        // A prescription's step stands for its message.
        let messages = Set(lines.compactMap { $0.1?.message.map { "Bundle/\($0)" } })
        return lines.filter { !messages.contains($0.0.key) }
    }
}
