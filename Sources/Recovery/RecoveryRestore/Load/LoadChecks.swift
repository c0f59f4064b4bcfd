import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecoveryRepository

/// The rules of a first load that concern several resources. Each is a pass over sorted entries, whose values are positions
/// in the input.
struct LoadChecks: Sendable {
    /// How a resource uses a key. It follows the key and a zero byte, so a key's records sort before its other uses.
    private enum Use: UInt8 { case supersededRecord, record, nhsNumber, reference, successor }

    private let uses: SharedSorter
    /// By a superseded Patient's id: its successor's id, then its position.
    private let merges: SharedSorter
    private let checksReferences: Bool
    private let workspace: Workspace

    init(checksReferences: Bool, lanes: Int, workspace: Workspace) {
        uses = SharedSorter(scratch: workspace.scratch, lanes: lanes, memoryBytes: 128 << 20)
        merges = SharedSorter(scratch: workspace.scratch)
        (self.checksReferences, self.workspace) = (checksReferences, workspace)
    }

    func add(_ resources: [FirstLoad.Resource]) throws {
        var entries: [SharedSorter.Entry] = []
        for resource in resources {
            let (tree, isPatient) = (resource.filing.tree, resource.filing.type == "Patient")
            var position = ByteWriter(reserving: 8 + resource.file.utf8.count)
            position.writeVarint(UInt64(resource.line))
            position.writeRaw(resource.file.utf8)
            func note(_ key: Bytes, _ use: Use) {
                entries.append((key + [0, use.rawValue], position.bytes))
            }
            let isSuperseded = isPatient && PatientIdentity.successorLink(in: tree) != nil
            note(resource.put.key, isSuperseded ? .supersededRecord : .record)
            if isPatient, !isSuperseded {
                for number in PatientRecords.presentNumbers(besideIDOf: tree) {
                    note(Bytes("Patient/\(number)".utf8), .nhsNumber)
                }
            } else if isSuperseded, let successor = PatientIdentity.successor(of: tree) {
                note(Bytes("Patient/\(successor)".utf8), .successor)
                var link = ByteWriter()
                link.writeLengthPrefixed(successor.utf8)
                try merges.add([(Bytes(resource.filing.id.utf8), link.bytes + position.bytes)])
            }
            guard checksReferences else { continue }
            for key in Set(IndexDefinition.referencedKeys(in: .object(tree))) {
                note(key, .reference)
            }
        }
        try uses.add(entries)
    }

    /// Every key has one record, every NHS number one Patient that is not superseded, and every reference a target.
    func checkKeys(of total: Int, _ reject: FirstLoad.Rejection) throws {
        let cursor = try uses.cursor()
        var (key, count): (ArraySlice<UInt8>, Int) = ([], 0)
        var record: ArraySlice<UInt8>?
        var holder: ArraySlice<UInt8>?
        var hasWarned = false
        while let entry = try cursor.next(), let use = entry.key.last.flatMap(Use.init(rawValue:)) {
            if compareBytes(entry.key.dropLast(2), key) != 0 {
                (key, record, holder) = (entry.key.dropLast(2), nil, nil)
            }
            var name: String { String(decoding: key, as: UTF8.self) }
            switch use {
            case .supersededRecord, .record:
                if let (file, line) = try record.map(Self.position) {
                    try reject(
                        Self.position(entry.value),
                        "\(name) is also at \(file):\(line); a load takes one version of each resource, and `spinectl fhir import` can add later ones"
                    )
                }
                (record, count) = (entry.value, count + 1)
                if use == .record { holder = entry.value }
                if count.isMultiple(of: 4_096) {
                    workspace.progress("comparing resources", count, of: total)
                }
            case .nhsNumber:
                if let (file, line) = try holder.map(Self.position) {
                    try reject(
                        Self.position(entry.value),
                        "the Patient at \(file):\(line) has the same NHS number; correct it, or link one record to the other with replaced-by"
                    )
                }
                holder = entry.value
            case .successor:
                guard record == nil, !hasWarned else { continue }
                hasWarned = true
                let (file, line) = try Self.position(entry.value)
                workspace.warn(
                    "\(file):\(line): the Patient is replaced by one that is not in the files, so PDS treats it as invalidated until that is imported (reported once)"
                )
            case .reference:
                guard record == nil else { continue }
                try reject(
                    Self.position(entry.value),
                    "the resource refers to \(name), which is not among the valid resources")
            }
        }
    }

    /// Reads follow a limited number of links to a limited number of records. Each round moves every superseded record one
    /// link towards its survivor.
    func checkMerges(_ reject: FirstLoad.Rejection) throws {
        let reached = ExternalSorter(scratch: workspace.scratch)
        var moving = try merges.cursor()
        for round in 0...PatientIdentity.linksMax {
            let (moved, links) = (ExternalSorter(scratch: workspace.scratch), try merges.cursor())
            var link = try links.next()
            while let (id, _) = try moving.next() {
                while let key = link?.key, compareBytes(key, id) < 0 { link = try links.next() }
                guard let found = link, found.key == id else { continue }
                var fields = ByteReader(found.value)
                let successor = try fields.readLengthPrefixed("successor")
                let position = found.value.suffix(fields.remaining)
                if round == PatientIdentity.linksMax {
                    try reject(
                        Self.position(position),
                        "this replaced-by link is in a loop, or in a chain of more than \(round)")
                }
                try moved.add(key: successor)
                try reached.add(key: successor, value: position)
            }
            guard moved.count > 0 else { break }
            moving = try moved.cursor()
        }
        let cursor = try reached.cursor()
        var (survivor, count): (ArraySlice<UInt8>, Int) = ([], 0)
        while let (id, position) = try cursor.next() {
            (survivor, count) = (id, id == survivor ? count + 1 : 1)
            guard count == PatientIdentity.recordsMax else { continue }
            try reject(Self.position(position), PatientIdentity.tooManyRecords.message)
        }
    }

    private static func position(_ bytes: ArraySlice<UInt8>) throws -> (file: String, line: Int) {
        var reader = ByteReader(bytes)
        let line = Int(try reader.readVarint("line"))
        return (String(decoding: bytes.suffix(reader.remaining), as: UTF8.self), line)
    }
}
