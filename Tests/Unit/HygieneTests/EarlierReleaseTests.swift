import Foundation
import Testing

/// The program is one version (docs/decisions/0060-one-version.md): only conversions and decoders know older ones.
@Suite struct EarlierReleaseTests {
    /// Releases before 0.5.0 by their number, and levels below 5 in words or in code.
    private static let pattern: String = [
        #"(?<![\w./-])v?0\.[1-4]\.0(?![\w.]*\w)"#,
        #"(?<!Zstandard )(?i:\blevels?[ -](?:[1-4]|one|two|three|four)\b)"#,
        #"[lL]evel(?:One|Two|Three|Four)(?![a-z])"#,
        #"ClusterLevel(?:\.(?:one|two|three|four)\b|\([1-4]\))"#,
        #"(?i:\bbelow (?:cluster )?level (?:5|five)\b)"#,
    ].joined(separator: "|")

    private static let allowedPaths: [String] = [
        "Sources/Programs/Migrations/", "+Earlier.swift", "docs/formats/",
        // These follow from other files.
        "/Generated/", "/Tables/",
    ]

    /// Numbers that belong to something else: a path, and the text that has them.
    private static let otherSubjects: [(path: String, text: String)] = [
        ("Chart.yaml", "version: "), ("/Pack.swift", "twice as fast as the default"),
    ]

    @Test(arguments: ["Sources", "docs", "Cluster"])
    func olderReleasesAreNamedOnlyWhereTheirDataIsRead(folder: String) throws {
        let files: [Repository.File] = try Repository().files(
            below: folder,
            extensions: [
                "swift", "proto", "c", "cc", "h", "js", "html", "md", "py", "sh", "yaml", "tpl",
                "tf",
                "tftpl",
            ])
        #expect(files.count > 50)
        for file in files where !Self.allowedPaths.contains(where: file.path.contains) {
            let lines: [String] = try Self.mentions(in: file.text).filter { line in
                !Self.otherSubjects.contains {
                    file.path.hasSuffix($0.path) && line.contains($0.text)
                }
            }
            #expect(
                lines == [],
                "\(file.path): delete the branch, or move it to Migrations or to a decoder's +Earlier.swift"
            )
        }
    }

    @Test(arguments: [
        ("// Release 0.4.0 sends no probes.", false), ("up to 0.1.0, which", false),
        ("if clusterLevel >= ClusterLevel.four", false), ("let old = ClusterLevel(3)", false),
        ("func requireLevelThree()", false), ("It needs cluster level 2.", false),
        ("a level-three write", false), ("Below level 5, nothing is marked.", false),
        ("Release 0.5.0 has level 5.", true), ("http://10.1.0.0:2379 and 10.0.1.0/24", true),
        ("0.1.0.7", true), ("level 0 of RocksDB, level 10 and Zstandard level 1", true),
    ])
    func mentionRule(text: String, allowed: Bool) throws {
        #expect(try Self.mentions(in: text).isEmpty == allowed)
    }

    /// The lines that name one.
    private static func mentions(in text: String) throws -> [String] {
        // C's `strstr` passes over most files, because the regular expression is slow.
        guard ["evel", "0.1.0", "0.2.0", "0.3.0", "0.4.0"].contains(where: text.hasBytes) else {
            return []
        }
        let whole: NSString = NSString(string: text)
        return try NSRegularExpression(pattern: pattern)
            .matches(in: text, range: NSRange(location: 0, length: whole.length))
            .map { whole.substring(with: whole.lineRange(for: $0.range)) }
    }
}
