import FHIRSearch
import FHIRValidation
import JSON
import NHSRecords
import Primitives
import RecordModel
import Threading

/// The directory of organisations, from any base. It is public data, so no scope or policy applies.
extension Database {
    /// A request that finds the copy older starts a refresh, and does not wait for it.
    private static let refreshAge = Duration.seconds(5)
    /// On a member that has been idle for longer, a request that can be refused waits for the refresh.
    private static let idleAge = Duration.seconds(30)
    /// After this, a request goes on without the directory.
    private static let directoryWaitMax = Duration.seconds(3)
    /// For one resource, so that they fit into a header.
    private static let warningsMax = 5

    private var hasDirectory: Bool { settings.directoryBase != nil && clusterLevel >= .four }

    /// One linearizable read, and a second if the directory has changed.
    package func directory() async throws(FHIRFailure) -> DirectoryCopy {
        try await settings.directoryCache.refresh(from: self).value.get()
    }

    /// For names in a report: the newest that can be had.
    package func directoryForReport() async -> OrganisationDirectory {
        await promptDirectory() ?? settings.directoryCache.state.copy.directory
    }

    /// By this member's copy, which may be outdated or not yet loaded.
    package func unconfirmedFindings(of uses: [OrganisationUse]) -> [OrganisationUse.Finding] {
        guard hasDirectory else { return [] }
        let state = settings.directoryCache.state
        if state.isOlder(than: Self.refreshAge), !state.isRefreshing {
            settings.directoryCache.refresh(from: self)
        }
        if state.isMissing, !uses.isEmpty { return [.notChecked] }
        return uses.compactMap { $0.finding(in: state.copy.directory, at: wallClockMicroseconds()) }
    }

    /// A refusal is confirmed by a read, so a code works everywhere once its import has ended. If the directory does not
    /// respond, there are only warnings.
    package func findings(of uses: [OrganisationUse]) async -> [OrganisationUse.Finding] {
        guard hasDirectory, !uses.isEmpty else { return [] }
        let state = settings.directoryCache.state
        let found = unconfirmedFindings(of: uses)
        let isCold = state.isOlder(than: Self.idleAge) && !state.hasFailed
        guard found.contains(where: \.isRefusal) || isCold && uses.contains(where: \.mayBeRefused)
        else { return found }
        if let current = await promptDirectory() {
            return uses.compactMap { $0.finding(in: current, at: wallClockMicroseconds()) }
        }
        settings.directoryCache.timedOut()
        if settings.directoryCache.state.isMissing || found == [.notChecked] {
            return [.notChecked]
        }
        return found.map { finding in
            var warning = finding
            warning.text += ", as last read; the directory is unavailable"
            warning.isRefusal = false
            return warning
        }
    }

    /// For PDS's Patients and the NRL's pointers that were written at `/fhir`. Loads and corrections need old codes, so
    /// nothing is refused there.
    package func addDirectoryWarnings(to committed: inout Committed) async {
        guard hasDirectory, committed.succeeded else { return }
        let uses: [[OrganisationUse]] = committed.resources.map(organisations)
        guard await !findings(of: uses.flatMap { $0 }).isEmpty else { return }
        for (resource, own) in zip(committed.resources, uses) {
            var texts: [String] = unconfirmedFindings(of: own).prefix(Self.warningsMax).map(\.text)
            guard !texts.isEmpty else { continue }
            // The writer of a patch may have no right to read the stored codes.
            if resource.isEdit {
                texts = [
                    "The directory of organisations does not confirm all of the resource's ODS codes"
                ]
            }
            if let earlier = committed.warnings[resource.key] ?? committed.warning {
                texts.insert(earlier, at: 0)
            }
            committed.warnings[resource.key] = texts.joined(separator: ". ")
        }
    }

    private func organisations(in resource: KeptResource) -> [OrganisationUse] {
        if resource.type == "Patient", settings.serviceBases[.pds] == settings.mount,
            NHSNumber.isValid(resource.id)
        {
            return OrganisationUse.all(inPatient: .object(resource.tree), replacing: nil)
        }
        guard resource.type == "DocumentReference", settings.serviceBases[.nrl] == settings.mount,
            let pointer = Pointer(stored: .object(resource.tree))
        else { return [] }
        return OrganisationUse.all(in: pointer)
    }

    /// nil if the read fails or is slow.
    private func promptDirectory() async -> OrganisationDirectory? {
        guard hasDirectory else { return nil }
        let refresh = settings.directoryCache.refresh(from: self)
        let (results, sender) = AsyncStream.makeStream(of: OrganisationDirectory.self)
        let timer = Task.detached {
            try? await Task.sleep(for: Self.directoryWaitMax)
            sender.finish()
        }
        Task.detached {
            if case .success(let copy) = await refresh.value { sender.yield(copy.directory) }
            timer.cancel()
        }
        return await results.first { _ in true }
    }

    func directoryRecords(under prefix: Bytes) async throws(FHIRFailure) -> [Record] {
        let scan = ScanCall(prefixes: [prefix])
        guard settings.bases != nil, let name = settings.directoryBase else {
            return try await anonymous.call(scan, in: PartitionLayout.first)
        }
        return try await send(scan, toBase: name, failing: "the directory cannot be read in base") {
            base throws(FHIRFailure) in try await base.call(scan, in: PartitionLayout.first)
        }
    }
}
