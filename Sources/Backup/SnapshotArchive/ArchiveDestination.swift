/// The directory that a recovery point is being written to, locked against other writers.
///
/// It may hold stray files, which are left alone, and the remains of an interrupted creation, which
/// are deleted. If it holds a manifest or any other file, it is refused and nothing is deleted.
struct ArchiveDestination {
    let directory: ArchiveDirectory
    let packs: ArchiveDirectory
    /// One line for each thing that was tolerated or cleaned up.
    private(set) var warnings: [String] = []

    private static let temporaryNames = [
        ArchiveLayout.manifestDigest, ArchiveLayout.partialPrefix + ArchiveLayout.manifestDigest,
        ArchiveLayout.partialPrefix + ArchiveLayout.manifest,
        ArchiveLayout.policy, ArchiveLayout.partialPrefix + ArchiveLayout.policy,
        ArchiveLayout.settings, ArchiveLayout.partialPrefix + ArchiveLayout.settings,
    ]

    /// - Throws: `directoryNotEmpty`, `directoryInUse`, or a file system error.
    init(at path: String) throws(ArchiveError) {
        directory = try ArchiveDirectory.create(at: path)
        try directory.lock()
        let names = try directory.names()
        let isUsable = names.allSatisfy {
            $0 == ArchiveLayout.packs || Self.temporaryNames.contains($0)
                || StrayFiles.isHarmless($0)
        }
        // Packs are written first, so a digest file without their directory is not ours.
        let hasPacks = names.contains(ArchiveLayout.packs)
        guard isUsable, hasPacks || !names.contains(where: Self.temporaryNames.contains) else {
            throw .directoryNotEmpty(path: path)
        }
        packs =
            hasPacks
            ? try directory.open(subdirectory: ArchiveLayout.packs)
            : try directory.create(subdirectory: ArchiveLayout.packs)
        let packNames = try packs.names()
        guard packNames.allSatisfy({ Self.isPack($0) || StrayFiles.isHarmless($0) }) else {
            throw .directoryNotEmpty(path: path)
        }
        let strays =
            names.filter { StrayFiles.isHarmless($0) && !Self.temporaryNames.contains($0) }.map(
                directory.path(of:))
            + packNames.filter(StrayFiles.isHarmless).map(packs.path(of:))
        warnings = strays.map { "\(printable($0)): not part of a recovery point; left as it is" }
        guard hasPacks else { return }
        for name in names where Self.temporaryNames.contains(name) { try directory.remove(name) }
        try removePacks()
        warnings.append("\(path): deleted the files of an interrupted creation; starting over")
    }

    /// Deletes the pack files, complete or not. Only to be called while there is no manifest.
    func removePacks() throws(ArchiveError) {
        for name in try packs.names() where Self.isPack(name) { try packs.remove(name) }
    }

    private static func isPack(_ name: String) -> Bool {
        let prefix = ArchiveLayout.partialPrefix
        let final = name.hasPrefix(prefix) ? String(name.dropFirst(prefix.count)) : name
        return ArchiveLayout.packDigest(name: final) != nil
    }
}
