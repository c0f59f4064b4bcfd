import Primitives

/// A condition of a batch on records that it need not write: those in the scope are exactly the expected versions.
package struct RecordCheck: Hashable, Sendable {
    package enum Scope: Hashable, Sendable {
        case keys(KeyRange)
        case term(TermMatch)
    }

    package struct Version: Hashable, Sendable {
        package var key: Bytes
        package var modRevision: Revision

        package init(key: Bytes, modRevision: Revision) {
            (self.key, self.modRevision) = (key, modRevision)
        }
    }

    /// Of one request.
    package static let countMax = 1_000
    /// Of all checks of one request together.
    package static let versionsMax = 10_000

    package var scope: Scope
    package var expected: [Version]

    package init(_ scope: Scope, expected: [Version] = []) {
        (self.scope, self.expected) = (scope, expected)
    }

    package func validate() -> CommandRefusal? {
        guard Set(expected.map(\.key)).count == expected.count else {
            return .malformed("a check expects a key twice")
        }
        guard expected.allSatisfy({ !$0.key.isEmpty && $0.modRevision > .none }) else {
            return .malformed(
                "a record that a check expects needs a key and a revision; leave out absent records"
            )
        }
        guard case .keys(let range) = scope else { return nil }
        if range.lacksKey { return .emptyKey }
        if KeyInterval(range).isEmpty {
            return .malformed("a check's range must end after its first key")
        }
        return expected.allSatisfy { range.contains($0.key) }
            ? nil : .malformed("a check expects a key outside its range")
    }

    func encode(into writer: inout ByteWriter) {
        switch scope {
        case .keys(let range):
            writer.write(false)
            range.encode(into: &writer)
        case .term(let match):
            writer.write(true)
            match.encode(into: &writer)
        }
        writer.writeList(expected) { writer, version in
            writer.writeLengthPrefixed(version.key)
            writer.writeRevision(version.modRevision)
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        scope =
            try reader.readBool("isTerm")
            ? .term(TermMatch(decoding: &reader)) : .keys(KeyRange(decoding: &reader))
        expected = try reader.readList("expected") { reader throws(DecodingFailure) in
            Version(
                key: try reader.readBytes("key"),
                modRevision: Revision(try reader.readZigzag("modRevision")))
        }
    }
}
