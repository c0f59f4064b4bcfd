import Primitives

extension SHA256Digest {
    /// Parses a digest as a person may type or paste it: in either case, grouped by white space,
    /// colons or hyphens, in quotes, with a `sha256:` or `0x` prefix, or as the whole line that
    /// `backup create` or `sha256sum` prints. All 64 digits are required.
    package init?(typed text: String) {
        let separators = ":=-\"'`\u{2018}\u{2019}\u{201C}\u{201D}\u{FEFF}\u{200B}"
        var digits = text.lowercased().filter { !$0.isWhitespace && !separators.contains($0) }[...]
        for label in ["manifest", "_", "sha256", "0x"] where digits.hasPrefix(label) {
            digits = digits.dropFirst(label.count)
        }
        if digits.hasSuffix(ArchiveLayout.manifest) { digits = digits.prefix(64) }
        self.init(hex: String(digits))
    }
}
