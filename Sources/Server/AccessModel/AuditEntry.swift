import Primitives
import RecordModel

/// One event in the audit log. It holds identifiers, never record contents (docs/formats/access.md).
package struct AuditEntry: Hashable, Sendable {
    package enum Kind: UInt8, Sendable, CaseIterable {
        /// An administrative request, before it runs.
        case request = 1
        /// The result of one.
        case result
        case login
        case denied
        case read
        case write

        package var name: String { "\(self)" }
    }

    /// Longer texts and keys are cut.
    package static let fieldBytesMax = 1_024
    package static let detailBytesMax = 8_192

    package var time = UTCTime(microseconds: 0)
    package var kind: Kind
    /// Empty if the caller is unknown.
    package var actor: String
    package var address = ""
    package var requestID = ""
    package var operation: String
    package var keyspace: KeyspaceID
    package var outcome = ""
    package var detail = ""
    package var keys: [KeyRange] = []
    /// The IDs of the FHIR patients whose compartments hold the keys.
    package var patients: [String] = []
    /// By key, for FHIR resources. Their patients are among `patients`.
    package var uses: [Bytes: RecordUse] = [:]
    /// Above 1 for a flood of equal denials.
    package var count: UInt64 = 1

    package init(_ kind: Kind, actor: String, operation: String, keyspace: KeyspaceID) {
        self.kind = kind
        self.actor = actor
        self.operation = operation
        self.keyspace = keyspace
    }

    /// A read, write or denial in a FHIR base, through any API.
    package var isAboutResources: Bool {
        (kind == .read || kind == .write || kind == .denied) && keyspace.isFHIR
    }

    /// The key-value APIs record no patients.
    package var isKeyValueAccess: Bool {
        patients.isEmpty && !keys.isEmpty && isAboutResources && !operation.hasPrefix("FHIR/")
    }

    /// Whether it may concern patients that it does not name.
    package var mayLackPatients: Bool {
        // Only an omission has ": ", and most entries are spared the parsing.
        isKeyValueAccess
            || detail.withUTF8Bytes { text in
                text.indices.dropFirst().contains { text[$0] == 0x20 && text[$0 - 1] == 0x3A }
            } && AuditDetail(of: self).omission != nil
    }

    package func encode(into writer: inout ByteWriter) {
        func write(_ text: String, limit: Int = Self.fieldBytesMax) {
            writer.writeString(text, bytesMax: limit)
        }
        writer.write(time.microseconds)
        writer.write(kind.rawValue)
        write(actor)
        write(address)
        write(requestID, limit: 128)
        write(operation)
        writer.writeVarint(UInt64(keyspace.rawValue))
        keyspace.writeName(to: &writer)
        write(outcome)
        let uses: Bytes = encodedUses
        writer.writeVarint(UInt64(uses.count + min(detail.utf8.count, Self.detailBytesMax)))
        writer.writeRaw(uses)
        writer.writeText(detail, bytesMax: Self.detailBytesMax)
        writer.writeList(keys) { Self.write($1, into: &$0) }
        writer.writeList(patients) { $0.writeString($1) }
        writer.writeVarint(count)
    }

    /// A range with a bound that is too long grows, so that a search still finds it.
    private static func write(_ range: KeyRange, into writer: inout ByteWriter) {
        var end = range.end
        if end == .single, range.lower.count > fieldBytesMax { end = .before(range.lower) }
        if case .before(let upper) = end, upper.count > fieldBytesMax {
            end = KeyRange.prefix(Bytes(upper.prefix(fieldBytesMax))).end
        }
        writer.writeLengthPrefixed(range.lower.prefix(fieldBytesMax))
        switch end {
        case .single: writer.writeVarint(0)
        case .before(let upper): writer.writeLengthPrefixed(upper)
        case .unbounded: writer.writeLengthPrefixed([0])
        }
    }

    /// - Parameter withUses: false is for an index. It leaves the uses in `detail`, and skips the address, the
    ///   request ID and the outcome.
    /// - Parameter defersUses: leaves only the uses, for a later `takeUsesFromDetail`.
    package init(decoding reader: inout ByteReader, withUses: Bool = true, defersUses: Bool = false)
        throws(DecodingFailure)
    {
        func text(_ field: StaticStringName, isWanted: Bool = true) throws(DecodingFailure)
            -> String
        {
            let bytes: ArraySlice<UInt8> = try reader.readLengthPrefixed(field)
            return isWanted ? String(decoding: bytes, as: UTF8.self) : ""
        }
        time = UTCTime(microseconds: try reader.read(UInt64.self, "time"))
        let offset = reader.offset
        guard let kind = Kind(rawValue: try reader.read(UInt8.self, "kind")) else {
            throw .invalid(field: "kind", offset: offset)
        }
        self.kind = kind
        actor = try text("actor")
        address = try text("address", isWanted: withUses)
        requestID = try text("requestID", isWanted: withUses)
        operation = try text("operation")
        keyspace = try KeyspaceID(
            UInt32(clamping: try reader.readVarint("keyspace")), namedBy: &reader)
        outcome = try text("outcome", isWanted: withUses)
        detail = try text("detail")
        for _ in 0..<(try reader.readCount("keys")) {
            keys.append(
                KeyRange(
                    key: Bytes(try reader.readLengthPrefixed("key")),
                    rangeEnd: Bytes(try reader.readLengthPrefixed("rangeEnd"))))
        }
        patients = try reader.readStrings("patients")
        count = try reader.readVarint("count")
        if withUses, !defersUses { takeUsesFromDetail() }
    }
}

/// The criteria of `spinectl audit search`. An entry must meet all that are set.
package struct AuditFilter: Sendable {
    package var actor: String?
    package var kinds: Set<AuditEntry.Kind> = []
    package var keyspace: KeyspaceID?
    /// Matches the entries whose keys or ranges include it.
    package var key: Bytes?
    package var patient: AuditSubject?
    /// The entry's detail has all of these.
    package var fields: Set<AuditDetail.Field> = []
    package var since: UTCTime?
    package var until: UTCTime?

    package init() {}

    package func matches(_ entry: AuditEntry) -> Bool {
        matchesAnyPatient(entry) && patient?.matches(entry) != false
    }

    func matchesAnyPatient(_ entry: AuditEntry) -> Bool {
        if let actor, entry.actor != actor { return false }
        if !kinds.isEmpty, !kinds.contains(entry.kind) { return false }
        if let keyspace, entry.keyspace != keyspace { return false }
        if let since, entry.time < since { return false }
        if let until, until <= entry.time { return false }
        if let key, !entry.keys.contains(where: { $0.contains(key) }) { return false }
        return fields.allSatisfy { AuditDetail(of: entry)[$0] != nil }
    }
}
