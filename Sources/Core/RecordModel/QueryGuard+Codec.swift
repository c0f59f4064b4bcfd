import Primitives

/// docs/formats/command.md, "Query guard".
extension QueryGuard {
    static func encode(_ guards: [QueryGuard], into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(guards.count))
        for query in guards {
            writer.writeZigzag(query.since.rawValue)
            writer.writeVarint(UInt64(query.clauses.count))
            for clause in query.clauses {
                writer.writeVarint(UInt64(clause.alternatives.count))
                for match in clause.alternatives { match.encode(into: &writer) }
            }
        }
    }

    /// At least one: a transaction without guards has another tag.
    static func decodeList(_ reader: inout ByteReader) throws(DecodingFailure) -> [QueryGuard] {
        let at = reader.offset
        let count = try reader.readCount("guards", elementBytesMin: 2)
        guard count > 0 else { throw .invalid(field: "guards", offset: at) }
        var guards: [QueryGuard] = []
        for _ in 0..<count {
            let since = Revision(try reader.readZigzag("guard.since"))
            var clauses: [RecordQuery.Clause] = []
            for _ in 0..<(try reader.readCount("clauses", elementBytesMin: 1)) {
                var alternatives: [TermMatch] = []
                // A name, a tag and one value at least.
                for _ in 0..<(try reader.readCount("alternatives", elementBytesMin: 3)) {
                    alternatives.append(try TermMatch(decoding: &reader))
                }
                clauses.append(RecordQuery.Clause(anyOf: alternatives))
            }
            guards.append(QueryGuard(clauses, since: since))
        }
        return guards
    }
}

extension TermMatch {
    private enum Tag {
        static let exact: UInt8 = 0
        static let prefix: UInt8 = 1
        /// Plus 1 with a lower bound, plus 2 with an upper one.
        static let range: UInt8 = 4
    }

    func encode(into writer: inout ByteWriter) {
        writer.writeLengthPrefixed(name)
        switch values {
        case .exact(let value):
            writer.write(Tag.exact)
            writer.writeLengthPrefixed(value)
        case .prefix(let value):
            writer.write(Tag.prefix)
            writer.writeLengthPrefixed(value)
        case .range(let from, let to):
            writer.write(Tag.range + (from == nil ? 0 : 1) + (to == nil ? 0 : 2))
            writer.writeLengthPrefixed(from ?? [])
            writer.writeLengthPrefixed(to ?? [])
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let name = Bytes(try reader.readLengthPrefixed("match.name"))
        let at = reader.offset
        let tag = try reader.read(UInt8.self, "match.values")
        let first = Bytes(try reader.readLengthPrefixed("match.value"))
        switch tag {
        case Tag.exact: self.init(name: name, values: .exact(first))
        case Tag.prefix: self.init(name: name, values: .prefix(first))
        case Tag.range...(Tag.range + 3):
            let second = Bytes(try reader.readLengthPrefixed("match.to"))
            let bounds = tag - Tag.range
            guard bounds & 1 != 0 || first.isEmpty, bounds & 2 != 0 || second.isEmpty else {
                throw .invalid(field: "match.values", offset: at)
            }
            self.init(
                name: name,
                values: .range(
                    from: bounds & 1 == 0 ? nil : first, to: bounds & 2 == 0 ? nil : second))
        default: throw .invalid(field: "match.values", offset: at)
        }
    }
}
