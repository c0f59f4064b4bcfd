import SNOMED

/// Builds a terminology release from RF2 snapshots and dm+d's XML, as they are downloaded.
package enum TerminologyImport {
    package enum Progress: Equatable, Sendable {
        /// The counts are of the unpacked bytes of all files that are used.
        case reading(path: String, bytesRead: Int, bytesInAll: Int)
        case building
    }

    /// The files that are used may have so many bytes in all, when unpacked.
    package static let inputBytesMax: Int = 16 << 30

    /// Reads zip archives, directories and single files, and blocks until the release is built.
    ///
    /// - Returns: the release's file, and notes on the files and rows that were not used.
    package static func build(paths: [String], progress: (Progress) -> Void = { _ in })
        throws(ReleaseError) -> (bytes: [UInt8], notes: [String])
    {
        guard !paths.isEmpty else { throw ReleaseError("name at least one file or directory") }
        let selection: Selection = try Selection(paths: paths)
        var total: Int = 0
        for file in selection.rf2.map(\.file) + selection.dmd.map(\.file) {
            guard file.size <= inputBytesMax - total else {
                throw ReleaseError("the files have more than \(inputBytesMax) bytes when unpacked")
            }
            total += file.size
        }
        var done: Int = 0
        var snomed: EditionRows? = selection.rf2.isEmpty ? nil : EditionRows()
        for (file, content) in selection.rf2 {
            var reader = RF2Reader(name: file.path, content: content)
            try file.read { (bytes: UnsafeRawBufferPointer) throws(ReleaseError) in
                try reader.read(bytes, into: &snomed!)
                done += bytes.count
                progress(.reading(path: file.path, bytesRead: done, bytesInAll: total))
            }
            try reader.finish(into: &snomed!)
        }
        var dictionary = DMDReader()
        for (file, kind) in selection.dmd {
            try dictionary.read(file.bytes(max: DMDReader.fileBytesMax), as: kind, path: file.path)
            done += file.size
            progress(.reading(path: file.path, bytesRead: done, bytesInAll: total))
        }
        progress(.building)
        let dmd: EditionRows? = selection.dmd.isEmpty ? nil : try dictionary.rows()
        let built: (bytes: [UInt8], notes: [String]) = try Release.build(
            snomed: snomed.take(), dmd: dmd)
        return (built.bytes, selection.notes + built.notes)
    }
}

/// Sorts the files by their names into those that are read and those that are only noted.
private struct Selection {
    var rf2: [(file: InputFile, content: RF2File.Content)] = []
    var dmd: [(file: InputFile, kind: DMDFile)] = []
    var notes: [String] = []

    init(paths: [String]) throws(ReleaseError) {
        var histories: [InputFile] = []
        var barren: String?
        for path in paths {
            let before: Int = rf2.count + dmd.count
            let files: [InputFile] = try InputListing(path: path).files
            for file in files {
                switch (RF2File(name: file.name), DMDFile(name: file.name)) {
                case (.snapshot(let content), _): rf2.append((file, content))
                case (.fullOrDelta, _): histories.append(file)
                case (.statedForm, _): notes.append("not used (stated form): \(file.path)")
                case (nil, let kind?): dmd.append((file, kind))
                case (nil, nil): notes.append("not used: \(file.path)")
                }
            }
            // A shell's wildcard can name single files that are of no use, beside those that are.
            let isSingleFile: Bool = files.map(\.path) == [path]
            if rf2.count + dmd.count == before, !isSingleFile { barren = barren ?? path }
        }
        let packages: [String: [InputFile]] = Dictionary(grouping: histories, by: Self.package)
        for (package, files) in packages.sorted(by: { $0.key < $1.key }) {
            guard rf2.contains(where: { $0.file.path.hasPrefix(package) }) else {
                throw ReleaseError(
                    "\(files[0].path) is a Full or Delta file, and its package has no Snapshot; "
                        + "download a package that has a Snapshot folder")
            }
            notes.append("not used: \(files.count) Full and Delta files in \(package)")
        }
        if let path = barren ?? (rf2.isEmpty && dmd.isEmpty ? paths.first : nil) {
            throw ReleaseError(
                "\(path) holds no RF2 snapshot (such as sct2_Concept_Snapshot_INT_20260101.txt) "
                    + "and no dm+d XML (such as f_vmp2_3010126.xml); files must keep their names")
        }
        guard rf2.isEmpty || rf2.contains(where: { $0.content == .concepts }) else {
            throw ReleaseError("the RF2 files include no snapshot of concepts (sct2_Concept_…)")
        }
    }

    /// The folder that has the file's Full or Delta folder, or else the file's own folder.
    private static func package(of file: InputFile) -> String {
        let parts: [Substring] = file.path.split(separator: "/", omittingEmptySubsequences: false)
        let end: Int? = parts.lastIndex { ["full", "delta"].contains($0.lowercased()) }
        return parts[..<(end ?? parts.count - 1)].map { "\($0)/" }.joined()
    }
}
