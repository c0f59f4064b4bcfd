import Primitives

/// The keys that one signing key has replaced (docs/formats/access.md, "Key succession").
package struct KeySuccession: Hashable, Sendable {
    /// Both keys sign it, so that a reader who knows either can trust the other.
    package struct Step: Hashable, Sendable {
        package let old, new: Signer
        package let time: UTCTime
        fileprivate var signatures: Bytes = []

        fileprivate var fields: Bytes {
            var writer = ByteWriter()
            writer.writeRaw(old.bytes + new.bytes)
            writer.write(time.microseconds)
            return writer.bytes
        }

        var isAuthentic: Bool {
            old.signed(label + fields, with: Bytes(signatures.prefix(64)))
                && new.signed(label + fields, with: Bytes(signatures.suffix(64)))
        }
    }

    package static let label = Bytes("spine-succession-1".utf8)
    /// A key with so many predecessors cannot be rotated.
    package static let stepsMax = 1_000
    package static let bytesMax: Int = label.count + stepsMax * 200

    /// Oldest first.
    package fileprivate(set) var steps: [Step] = []

    package init() {}

    /// Does not check the signatures.
    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        guard !bytes.isEmpty else { return }
        var reader = ByteReader(bytes)
        guard bytes.count <= Self.bytesMax,
            try reader.readRaw(count: Self.label.count, "label").elementsEqual(Self.label)
        else {
            throw .invalid(field: "label", offset: 0)
        }
        repeat {
            let old = Signer(bytes: Bytes(try reader.readRaw(count: 32, "old")))
            let new = Signer(bytes: Bytes(try reader.readRaw(count: 32, "new")))
            let time = try reader.read(UInt64.self, "time")
            guard old == steps.last?.new ?? old, time <= UTCTime.microsecondsMax else {
                throw .invalid(field: "step", offset: reader.offset)
            }
            steps.append(
                Step(
                    old: old, new: new, time: UTCTime(microseconds: time),
                    signatures: Bytes(try reader.readRaw(count: 128, "signatures"))))
        } while reader.remaining > 0
    }

    /// Empty without steps.
    package var encoded: Bytes {
        steps.isEmpty ? [] : Self.label + steps.flatMap { $0.fields + $0.signatures }
    }
}

extension SigningKey {
    /// Its predecessors, oldest first, and its own.
    package var signers: [Signer] { succession.steps.map(\.old) + [signer] }

    package func successor(at time: UTCTime) throws -> SigningKey {
        guard succession.steps.count < KeySuccession.stepsMax else {
            throw KeyError("a signing key can be rotated at most \(KeySuccession.stepsMax) times")
        }
        var next = try SigningKey.generate()
        var step = KeySuccession.Step(old: signer, new: next.signer, time: time)
        let message = KeySuccession.label + step.fields
        step.signatures = try signature(of: message) + next.signature(of: message)
        next.succession.steps = succession.steps + [step]
        return next
    }
}
