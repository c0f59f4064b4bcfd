import Foundation

/// `s3://BUCKET/PREFIX`, optionally with `?endpoint=URL&region=NAME&kms_key_id=KEY`.
package struct S3Location: Hashable, Sendable, CustomStringConvertible {
    package var bucket: String
    /// Empty, or ending in a slash.
    package var prefix: String
    package var endpoint: String?
    package var region: String?
    /// New objects are encrypted with SSE-KMS under this key.
    package var kmsKey: String?

    package init(parsing url: String) throws(ObjectStoreError) {
        let parts = url.dropFirst("s3://".count).split(
            separator: "?", maxSplits: 1, omittingEmptySubsequences: false)
        bucket = String(parts[0].prefix { $0 != "/" })
        guard 3...63 ~= bucket.utf8.count, bucket.allSatisfy(Self.isNameCharacter) else {
            throw ObjectStoreError(
                "the bucket of an s3:// URL has 3 to 63 lower-case letters, digits, dots and hyphens; "
                    + "credentials belong in the environment")
        }
        let folders = parts[0].split(separator: "/").dropFirst()
        guard !folders.contains(where: { $0 == "." || $0 == ".." }), parts[0].utf8.count <= 512,
            parts[0].utf8.allSatisfy({ $0 >= 0x20 })
        else {
            throw ObjectStoreError(
                "the prefix of an s3:// URL has at most 512 bytes, and no `.`, `..` or control character"
            )
        }
        prefix = folders.map { "\($0)/" }.joined()
        for setting in parts.dropFirst().flatMap({ $0.split(separator: "&") }) {
            let pair = setting.split(separator: "=", maxSplits: 1).map(String.init)
            switch (pair.first, pair.count == 2 ? pair[1].removingPercentEncoding : nil) {
            case ("endpoint", let value?): endpoint = value
            case ("region", let value?) where value.allSatisfy(Self.isNameCharacter): region = value
            case ("kms_key_id", let value?) where Self.isIdentifier(value): kmsKey = value
            default:
                throw ObjectStoreError(
                    "an s3:// URL takes only ?endpoint=URL, &region=NAME and &kms_key_id=KEY")
            }
        }
        if let endpoint { _ = try Self.origin(of: endpoint) }
    }

    /// An ARN, a key ID or an alias.
    private static func isIdentifier(_ text: String) -> Bool {
        text.utf8.count <= 2_048
            && text.allSatisfy {
                $0.isASCII && ($0.isLetter || $0.isNumber || ":/_+=,.@-".contains($0))
            }
    }

    private static func isNameCharacter(_ character: Character) -> Bool {
        character.isASCII
            && (character.isLowercase || character.isNumber || ".-".contains(character))
    }

    static func origin(of endpoint: String) throws(ObjectStoreError) -> (
        scheme: String, host: String
    ) {
        guard let url = URLComponents(string: endpoint), let scheme = url.scheme?.lowercased(),
            ["http", "https"].contains(scheme), let host = url.encodedHost, !host.isEmpty,
            url.user == nil, url.query == nil, ["", "/"].contains(url.path)
        else {
            throw ObjectStoreError("an S3 endpoint is http://HOST[:PORT] or https://HOST[:PORT]")
        }
        return (scheme, host + (url.port.map { ":\($0)" } ?? ""))
    }

    package var description: String {
        let settings: [String] = [
            endpoint.map { "endpoint=\($0)" }, region.map { "region=\($0)" },
            kmsKey.map { "kms_key_id=\($0)" },
        ]
        .compactMap(\.self)
        return "s3://\(bucket)" + (prefix.isEmpty ? "" : "/\(prefix.dropLast())")
            + (settings.isEmpty ? "" : "?" + settings.joined(separator: "&"))
    }
}
