import Primitives
import RecordModel

/// Reads a recovery point whole and says everything that is wrong with it. Needs no cluster.
package enum ArchiveVerifier {
    package enum Purpose: Sendable {
        /// The directory must hold the recovery point and nothing else, apart from known strays.
        case audit
        /// Findings that cannot affect the restored data are warnings: any additional file, and a
        /// bad `manifest.sha256` when the manifest has the digest that the caller expects.
        case restore
    }

    /// Blocks until every byte has been read; holds the manifest and one pack, compressed and not,
    /// in memory.
    ///
    /// - Parameter expectedManifest: what the manifest's SHA-256 must be, from a place that whoever
    ///   can write to the directory cannot reach. Without it only accidents are found, not forgery.
    package static func verify(
        directory path: String, expectedManifest: SHA256Digest? = nil,
        for purpose: Purpose = .audit
    ) -> VerificationReport {
        var verification = Verification(path: path, purpose: purpose)
        verification.run(expectedManifest: expectedManifest)
        return verification.report
    }
}

/// One run over one directory. Each step adds its problems and lets the next steps do what they
/// still can.
private struct Verification {
    var report: VerificationReport
    /// The digests that the manifest names.
    private var listed: Set<SHA256Digest> = []

    private let purpose: ArchiveVerifier.Purpose
    private var hasManifestFile = false
    private var hasPolicyFile = false
    private var hasSettingsFile = false

    init(path: String, purpose: ArchiveVerifier.Purpose) {
        report = VerificationReport(directory: path)
        self.purpose = purpose
    }

    mutating func run(expectedManifest: SHA256Digest?) {
        let directory: ArchiveDirectory
        do throws(ArchiveError) {
            directory = try ArchiveDirectory.open(at: report.directory)
            try checkNames(in: directory)
        } catch {
            return add(error, file: ".")
        }
        checkManifest(in: directory, expectedManifest: expectedManifest)
        checkPolicy(in: directory)
        checkSettings(in: directory)
        let packs: ArchiveDirectory
        let names: [String]
        do throws(ArchiveError) {
            packs = try directory.open(subdirectory: ArchiveLayout.packs)
            names = try packs.names()
        } catch {
            if error.isMissingFile, report.manifest?.hasPacks == false {
                report.warn(file: ArchiveLayout.packs, "is missing, but would be empty")
                for keyspace in report.manifest?.keyspaces ?? [] { check(keyspace, in: directory) }
                return
            }
            return add(error, file: ArchiveLayout.packs)
        }
        guard let manifest = report.manifest else {
            return checkHashes(of: names, in: packs)
        }
        for keyspace in manifest.keyspaces {
            listed.formUnion((keyspace.packs + keyspace.indexPacks).map(\.digest))
        }
        checkUnlisted(names, in: packs)
        for keyspace in manifest.keyspaces {
            check(keyspace, in: packs)
            // A restore checks them as it reads them, and can do without them.
            if purpose == .audit { checkIndex(of: keyspace, in: packs) }
        }
    }

    // MARK: Names

    private mutating func checkNames(in directory: ArchiveDirectory) throws(ArchiveError) {
        let known = [ArchiveLayout.manifest, ArchiveLayout.manifestDigest, ArchiveLayout.packs]
        let names = try directory.names()
        hasManifestFile = names.contains(ArchiveLayout.manifest)
        hasPolicyFile = names.contains(ArchiveLayout.policy)
        hasSettingsFile = names.contains(ArchiveLayout.settings)
        for name in names
        where !known.contains(name) && name != ArchiveLayout.policy
            && name != ArchiveLayout.settings
        {
            if !hasManifestFile, !StrayFiles.isHarmless(name),
                let inner = try? directory.open(subdirectory: name).names(),
                inner.contains(ArchiveLayout.manifest)
            {
                report.add(
                    .unexpected, file: name,
                    "holds a recovery point; did you mean \(directory.path(of: name))?")
            } else {
                addUnexpected(name, name: name)
            }
        }
    }

    private mutating func addUnexpected(_ file: String, name: String) {
        let isPartial = name.hasPrefix(ArchiveLayout.partialPrefix)
        let reason =
            isPartial
            ? "left over from an interrupted `backup create`" : "not a part of the recovery point"
        if StrayFiles.isHarmless(name) || hasManifestFile && (isPartial || purpose == .restore) {
            report.warn(file: file, "\(reason); ignored")
        } else {
            report.add(.unexpected, file: file, reason)
        }
    }

    /// Files that the manifest does not name; of packs under another name it says which they are.
    private mutating func checkUnlisted(_ names: [String], in packs: ArchiveDirectory) {
        for name in names {
            if let digest = ArchiveLayout.packDigest(name: name), listed.contains(digest) {
                continue
            }
            let file = "\(ArchiveLayout.packs)/\(name)"
            if !StrayFiles.isHarmless(name), !name.hasPrefix(ArchiveLayout.partialPrefix),
                let found = try? digest(of: name, in: packs), listed.contains(found)
            {
                let reason =
                    "holds the content of \(ArchiveLayout.packPath(found)) under another name"
                switch purpose {
                case .audit: report.add(.unexpected, file: file, reason)
                case .restore: report.warn(file: file, "\(reason); ignored")
                }
            } else {
                addUnexpected(file, name: name)
            }
        }
    }

    // MARK: Manifest

    private mutating func checkManifest(
        in directory: ArchiveDirectory, expectedManifest: SHA256Digest?
    ) {
        let file: ManifestFile
        do throws(ArchiveError) {
            file = try ManifestFile(in: directory)
        } catch {
            return add(error, file: ArchiveLayout.manifest)
        }
        report.manifestDigest = file.digest
        if file.wasConverted {
            report.warn(
                file: ArchiveLayout.manifest,
                "has a byte order mark or CRLF line ends; checked without them")
        }
        do throws(ArchiveError) {
            try file.expect(expectedManifest, in: directory)
        } catch {
            add(error, file: ArchiveLayout.manifest)
        }
        do throws(ArchiveError) {
            if try !file.expectDigestFile(in: directory) {
                report.warn(
                    file: ArchiveLayout.manifestDigest,
                    "was rewritten by another tool, but states the right digest")
            }
        } catch {
            if purpose == .restore, expectedManifest == file.digest {
                report.warn(
                    file: ArchiveLayout.manifestDigest,
                    "is missing or damaged; the manifest has the digest that was given")
            } else if case .damaged(_, let reason) = error {
                report.add(.altered, file: ArchiveLayout.manifest, reason)
            } else {
                add(error, file: ArchiveLayout.manifestDigest)
            }
        }
        do throws(ArchiveError) {
            report.manifest = try file.decoded(in: directory)
        } catch {
            add(error, file: ArchiveLayout.manifest)
        }
    }

    private mutating func checkPolicy(in directory: ArchiveDirectory) {
        guard let manifest = report.manifest else { return }
        do throws(ArchiveError) {
            if try PolicyFile.read(namedBy: manifest, in: directory) == nil, hasPolicyFile {
                addUnexpected(ArchiveLayout.policy, name: ArchiveLayout.policy)
            }
        } catch {
            guard error.isMissingFile else { return add(error, file: ArchiveLayout.policy) }
            report.add(
                .missing, file: ArchiveLayout.policy,
                "the users and roles are missing; copy the directory with its hidden files")
        }
    }

    private mutating func checkSettings(in directory: ArchiveDirectory) {
        guard let manifest = report.manifest else { return }
        do throws(ArchiveError) {
            if try SettingsFile.read(namedBy: manifest, in: directory) == nil, hasSettingsFile {
                addUnexpected(ArchiveLayout.settings, name: ArchiveLayout.settings)
            }
        } catch {
            guard error.isMissingFile else { return add(error, file: ArchiveLayout.settings) }
            report.add(
                .missing, file: ArchiveLayout.settings,
                "the settings are missing; copy the directory with its hidden files")
        }
    }

    // MARK: Packs

    private func digest(
        of name: String, in packs: ArchiveDirectory
    ) throws(ArchiveError) -> SHA256Digest {
        try SHA256Digest(
            of: try packs.read(object: name, limit: ArchiveLimits.packFileBytesMax))
    }

    /// Without a manifest: at least whether each pack's content is what its name says.
    private mutating func checkHashes(of names: [String], in packs: ArchiveDirectory) {
        for name in names {
            let file = "\(ArchiveLayout.packs)/\(name)"
            guard let stated = ArchiveLayout.packDigest(name: name) else {
                addUnexpected(file, name: name)
                continue
            }
            do throws(ArchiveError) {
                let found = try digest(of: name, in: packs)
                if found != stated {
                    report.add(.altered, file: file, "its SHA-256 is \(found), not its name")
                }
            } catch {
                add(error, file: file)
            }
        }
    }

    private mutating func check(_ keyspace: Manifest.Keyspace, in packs: ArchiveDirectory) {
        var sequence = RowSequence(cut: keyspace.revision)
        var isWhole = true
        var rowsStated: UInt64 = 0
        for (position, entry) in keyspace.packs.enumerated() {
            rowsStated += entry.rowCount
            let file = ArchiveLayout.packPath(entry.digest)
            do throws(PackCheck.Failure) {
                let rows = try PackCheck.rows(
                    of: entry, keyspace: keyspace.name, sequence: UInt64(position), in: packs)
                do throws(RowProblem) {
                    try PackCheck.take(rows, of: entry, into: &sequence)
                    continue
                } catch {
                    add(error, file: file)
                }
            } catch {
                add(error, entry: entry)
            }
            isWhole = false
            sequence.resume(atRow: rowsStated)
        }
        guard isWhole else { return }
        precondition(
            sequence.rowCount == keyspace.rowCount,
            "\(sequence.rowCount) rows in packs of \(keyspace.rowCount)")
        guard sequence.digest == keyspace.digest else {
            report.add(
                .digestMismatch, file: ArchiveLayout.manifest,
                "keyspace \(keyspace.name): digest \(keyspace.digest) is stated, the rows have "
                    + "\(sequence.digest)")
            return
        }
        report.keyspaces.append(
            VerificationReport.KeyspaceTotals(
                name: keyspace.name, revision: keyspace.revision,
                compactRevision: keyspace.compactRevision, timestamp: keyspace.timestamp,
                records: sequence.livingKeys, versions: sequence.rowCount,
                packs: keyspace.packs.count, bytes: keyspace.bytes,
                uncompressedBytes: keyspace.uncompressedBytes, digest: sequence.digest))
    }

    private mutating func checkIndex(of keyspace: Manifest.Keyspace, in packs: ArchiveDirectory) {
        for (number, entry) in keyspace.indexPacks.enumerated() {
            do throws(PackCheck.Failure) {
                _ = try PackCheck.rows(
                    of: entry, keyspace: keyspace.name,
                    sequence: UInt64(keyspace.packs.count + number), in: packs)
            } catch {
                add(error, entry: entry)
                report.warn(
                    file: ArchiveLayout.packPath(entry.digest),
                    "is a pack of the search index; the point still restores without it, but more slowly"
                )
            }
        }
    }

    // MARK: Problems

    private mutating func add(_ failure: PackCheck.Failure, entry: Manifest.Pack) {
        let file = ArchiveLayout.packPath(entry.digest)
        switch failure {
        case .file(let error): add(error, file: file)
        case .altered(let found, let bytes):
            if listed.contains(found) {
                report.add(
                    .misplaced, file: file,
                    "holds the content of \(ArchiveLayout.packPath(found))")
            } else if bytes != Int(entry.bytes) {
                report.add(
                    bytes < Int(entry.bytes) ? .truncated : .tooLarge, file: file,
                    "has \(bytes) bytes, the manifest states \(entry.bytes)")
            } else {
                report.add(.altered, file: file, "its SHA-256 is \(found), not its name")
            }
        case .content(let problem):
            let kind: VerificationReport.Problem.Kind =
                switch problem {
                case .malformed: .malformed
                case .misplaced: .misplaced
                case .unsupportedVersion: .unsupportedVersion
                }
            report.add(kind, file: file, problem.description)
        }
    }

    private mutating func add(_ problem: RowProblem, file: String) {
        if case .count = problem {
            report.add(.rowCountMismatch, file: file, problem.description)
        } else {
            report.add(.rows, file: file, problem.description)
        }
    }

    private mutating func add(_ error: ArchiveError, file: String) {
        let kind: VerificationReport.Problem.Kind
        switch error {
        case .noManifest: kind = .missing
        case .file where error.isMissingFile: kind = .missing
        case .notRegularFile: kind = .notRegularFile
        case .tooLarge: kind = .tooLarge
        case .damaged: kind = .malformed
        case .unsupportedVersion: kind = .unsupportedVersion
        case .unexpectedManifest: kind = .unexpectedManifest
        case .cryptography: kind = .cryptography
        default: kind = .unreadable
        }
        if case .noManifest = error {
            report.add(kind, file: file, "is missing: this is not a complete recovery point")
        } else {
            report.add(kind, file: file, error.reason)
        }
    }
}
