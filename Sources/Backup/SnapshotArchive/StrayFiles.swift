/// Recognises files that operating systems, file servers, copy tools and people add to a directory
/// without changing what it holds. They are reported as warnings and never read or deleted.
package enum StrayFiles {
    private static let names: Set<String> = [
        "lost+found", "thumbs.db", "ehthumbs.db", "desktop.ini", "$recycle.bin", "recycler",
        "system volume information", "__macosx", "icon\r", "@eadir", "#recycle", "#snapshot",
        "@recycle", "~snapshot", "sha256sums", "sha256sums.txt", "md5sums", "md5sums.txt",
    ]
    private static let prefixes = ["readme", "~$"]
    /// Editor backups, Windows download marks and object-store folder markers.
    private static let suffixes = ["~", ".bak", ":zone.identifier", "_$folder$"]

    /// Hidden names cover `.DS_Store`, `._*`, `.Trashes`, `.fseventsd`, `.nfs*`, `.snapshot` and
    /// the like. The writer's own temporary files are not strays.
    package static func isHarmless(_ name: String) -> Bool {
        if name.utf8.first == UInt8(ascii: ".") {
            return !name.hasPrefix(ArchiveLayout.partialPrefix)
        }
        let name = name.lowercased()
        return names.contains(name) || prefixes.contains { name.hasPrefix($0) }
            || suffixes.contains { name.hasSuffix($0) }
    }
}
