import Primitives
import RecordModel

/// One row of the derived index: a term, and the live version that has it.
package struct DerivedPosting: Sendable {
    package var term: Bytes
    package var position: VersionPosition
}

extension KeyLayout {
    /// A live version's entry, or its `failed` row.
    func derivedRow(
        of record: DerivedTerms, at position: VersionPosition, _ timestamp: HybridTimestamp
    ) -> (key: Bytes, value: Bytes) {
        guard let terms = record.terms else {
            return (derived(.failed, key: record.key), StoredIndexEntry.value)
        }
        let row = derived(entry: position)
        let bytes: Int = terms.reduce(record.key.count + 32) { $0 + $1.count + 2 }
        let value = DerivedValue.encode(under: row, reserving: bytes) { writer in
            writer.writeLengthPrefixed(record.key)
            writer.writeVarint(timestamp.microseconds)
            writer.writeDerivedTerms(terms)
        }
        return (row, value)
    }
}

extension ByteWriter {
    /// Writes the bytes of `writeList`, which is not specialised across modules.
    mutating func writeDerivedTerms(_ terms: [Bytes]) {
        writeVarint(UInt64(terms.count))
        for term in terms { writeLengthPrefixed(term) }
    }
}

extension DerivedIndexState {
    /// Format 2 makes an earlier release refuse the row, instead of missing the blocks and the covered terms.
    func encode(under row: Bytes) -> Bytes {
        var writer = ByteWriter(reserving: 64)
        writer.write(UInt8(coversTerms ? 2 : 1))
        writer.write(generation)
        writer.writeVarint(pass)
        writer.writeOptional(cursor)
        writer.writeVarint(visited)
        if let packing {
            writer.writeVarint(packing.epoch)
            writer.writeVarint(UInt64(bitPattern: packing.boundary.rawValue))
            writer.writeVarint(packing.pass)
            writer.writeOptional(packing.cursor)
            writer.write(restoring != nil)
            restoring?.encode(into: &writer)
            writer.write(verification != nil)
            if let verification {
                writer.writeOptional(verification.cursor)
                writer.writeVarint(verification.repaired)
            }
        } else if coversTerms {
            writer.writeVarint(0)
        }
        return writer.seal(under: row)
    }

    init(decoding value: Bytes, under row: Bytes) throws(RecordStoreError) {
        let version: UInt8 = value.first == 2 ? 2 : 1
        self = try SealedRow.decode(value, version: version, under: row, table: "derived") {
            reader throws(DecodingFailure) in
            var state = DerivedIndexState(
                generation: try reader.read(UInt64.self, "generation"),
                pass: try reader.readVarint("pass"), cursor: try reader.readOptional("cursor"),
                visited: try reader.readVarint("visited"))
            guard version == 2 else { return state }
            let (at, epoch) = (reader.offset, try reader.readVarint("epoch"))
            state.coversTerms = true
            guard epoch > 0 else { return state }
            guard epoch < .max else { throw .invalid(field: "epoch", offset: at) }
            state.packing = Packing(
                epoch: epoch,
                boundary: Revision(Int64(bitPattern: try reader.readVarint("boundary"))),
                pass: try reader.readVarint("packing.pass"),
                cursor: try reader.readOptional("packing.cursor"))
            if try reader.readBool("isRestoring") {
                state.restoring = try RestoredIndex(decoding: &reader)
            }
            if try reader.readBool("hasVerification") {
                state.verification = Verification(
                    cursor: try reader.readOptional("verification.cursor"),
                    repaired: try reader.readVarint("repaired"))
            }
            return state
        }
    }
}

/// The frame of the values in table `derived`: a format version, the fields and a row checksum.
enum DerivedValue {
    static let formatVersion: UInt8 = 1

    static func encode(
        under row: Bytes, reserving bytes: Int = 256, _ fields: (inout ByteWriter) -> Void
    ) -> Bytes {
        var writer = ByteWriter(reserving: bytes)
        writer.write(formatVersion)
        fields(&writer)
        return writer.seal(under: row)
    }

    static func decode<Value>(
        _ value: Bytes, under row: Bytes,
        _ fields: (inout ByteReader) throws(DecodingFailure) -> Value
    ) throws(RecordStoreError) -> Value {
        try SealedRow.decode(value, version: formatVersion, under: row, table: "derived", fields)
    }
}

extension ShardView {
    /// nil if the keyspace has no derived index. Only `fhir` can have one, so writes elsewhere read nothing.
    func derivedState() throws(RecordStoreError) -> DerivedIndexState? {
        guard layout.keyspace.isFHIR else { return nil }
        let row = layout.derived(.state)
        guard let value = try tables.value(for: row) else { return nil }
        return try DerivedIndexState(decoding: value, under: row)
    }

    func derivedDefinition() throws(RecordStoreError) -> Bytes? {
        let row = layout.derived(.definition)
        guard let value = try tables.value(for: row) else { return nil }
        return try DerivedValue.decode(value, under: row) { reader throws(DecodingFailure) in
            Bytes(try reader.readLengthPrefixed("definition"))
        }
    }

    func derivedEntry(at position: VersionPosition) throws(RecordStoreError) -> DerivedEntry? {
        let row = layout.derived(entry: position)
        guard let value = try tables.value(for: row) else { return nil }
        return try DerivedEntry(decoding: value, under: row)
    }
}

extension StoredRow {
    var position: VersionPosition {
        VersionPosition(revision: record.modRevision, subRevision: subRevision)
    }
}
