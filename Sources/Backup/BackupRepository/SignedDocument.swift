import Cryptography
import Foundation
import JSON
import Primitives
import SnapshotArchive

/// `{"content": …, "signer": …, "signature": …}`. The Ed25519 signature covers the content as compact JSON, so a copy
/// with other white space, line ends or a byte order mark is still valid.
package struct SignedDocument: Sendable {
    package typealias Signing =
        @Sendable (Bytes) async throws -> (
            signer: Signer, signature: Bytes, succession: KeySuccession
        )

    /// Bounds the memory that a hostile document can take.
    private static let valuesMax = 4_000_000

    /// Compact JSON.
    package let content: Bytes
    package let signer: Signer
    private let signature: Bytes
    /// Of the key that has just signed it. It is not part of the file.
    private(set) var succession = KeySuccession()

    package init(signing value: some Encodable, with sign: Signing) async throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys]
        content = try JSONParser.parse(try encoder.encode(value)).serialized()
        (signer, signature, succession) = try await sign(content)
    }

    /// Checks the signature against the signer that the document names. The caller decides whether to trust that one.
    package init(verifying file: Bytes, named object: String) throws(BackupProblem) {
        let json: JSONValue
        do throws(JSONParseError) {
            json = try JSONParser.parse(file.withoutByteOrderMark, valuesMax: Self.valuesMax)
        } catch {
            throw BackupProblem(
                .altered, object: object, "altered or truncated: it is not JSON (\(error))")
        }
        guard json.object?.members.count == 3, let content = json["content"],
            let name = json["signer"]?.string, let signer = Signer(parsing: name),
            "\(signer)" == name,
            let signature = json["signature"]?.string.flatMap(Hex.decode)
        else {
            throw BackupProblem(.altered, object: object, "altered, or not a signed document")
        }
        (self.content, self.signer, self.signature) = (content.serialized(), signer, signature)
        guard signer.signed(self.content, with: signature) else {
            throw BackupProblem(.altered, object: object, "altered: its signature does not match")
        }
    }

    /// The file as it is written.
    package var bytes: Bytes {
        Bytes("{\"content\":".utf8) + content
            + Bytes(",\"signer\":\"\(signer)\",\"signature\":\"\(Hex.encode(signature))\"}\n".utf8)
    }

    /// The content's `format`, for a reader that accepts several.
    package var format: String? {
        try? JSONDecoder().decode(Header.self, from: Data(content)).format
    }

    private struct Header: Decodable {
        var format: String
        var formatVersion: Int
    }

    /// An error names the line and column of a syntax error, or else the field.
    package static func decode<Value: Decodable>(
        _ content: Bytes, format: String, versions: ClosedRange<Int>, named object: String
    ) throws(BackupProblem) -> Value {
        func invalid(_ cause: String) -> BackupProblem {
            BackupProblem(.malformed, object: object, "is not a valid \(format): \(cause)")
        }
        let text: ArraySlice<UInt8> = content.withoutByteOrderMark
        let data = Data(text)
        let header: Header
        do { header = try JSONDecoder().decode(Header.self, from: data) } catch {
            throw invalid(cause(of: error, in: text))
        }
        guard header.format == format else { throw invalid("field format names another format") }
        guard header.formatVersion <= versions.upperBound else {
            throw BackupProblem(
                .malformed, object: object,
                "has format version \(header.formatVersion); this program reads \(versions.upperBound): use a newer one"
            )
        }
        guard header.formatVersion >= versions.lowerBound else {
            throw invalid("field formatVersion must be at least \(versions.lowerBound)")
        }
        do { return try JSONDecoder().decode(Value.self, from: data) } catch {
            throw invalid(cause(of: error, in: text))
        }
    }

    private static func cause(of failure: any Error, in text: ArraySlice<UInt8>) -> String {
        do throws(JSONParseError) { _ = try JSONParser.parse(text, valuesMax: valuesMax) } catch {
            return "\(error)"
        }
        return (failure as? DecodingError)?.fieldAndCause ?? "\(failure)"
    }

}

extension SigningKey {
    package var signing: SignedDocument.Signing { { (signer, try signature(of: $0), succession) } }
}
