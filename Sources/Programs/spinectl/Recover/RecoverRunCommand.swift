import ArgumentParser
import BackupRepository
import Cryptography
import Primitives
import RecoveryDrill
import RecoveryRepository
import RecoveryRestore
import RecoveryUndo
import RecoveryReconciliation

struct RecoverRunCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "run",
        abstract:
            "Run a plan: restore or revert, replay, start backups, reconcile and sign a report.",
        discussion:
            "It asks no questions. Run the same command again to continue after an interruption.",
        examples: [
            #"""
            spinectl recover run incident --endpoints new:2379 \
            --identity identity.txt --approver approver.pub \
            --signing-key report-key.pem --admin-password-file root.password
            """#
        ])

    @OptionGroup var place: RecoveryDirectoryArgument
    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    @Option(
        help: ArgumentHelp(
            "A file of age identities, from age-keygen. Repeatable.", valueName: "file"))
    var identity: [String] = []

    @Option(
        help: ArgumentHelp(
            "Refuse a plan that trusts another signer of backups than this key (ed25519:…), or those of this file. Repeatable.",
            valueName: "key"))
    var signer: [String] = []

    @Option(
        help: ArgumentHelp(
            "A public key that may have approved the plan (ed25519:…), or a file of them. Repeatable.",
            valueName: "key"))
    var approver: [String] = []

    @Option(
        help: ArgumentHelp(
            "Run without a second person, if the plan has this hash. The report says so.",
            valueName: "hash"))
    var plan: String?

    @Option(
        help: ArgumentHelp(
            "The Ed25519 key in PEM that signs the report. (default: a one-time key)",
            valueName: "file"))
    var signingKey: String?

    @Option(
        help: ArgumentHelp(
            "For a restore into a cluster without authentication: turn it on, with this new password for root.",
            valueName: "file"))
    var adminPasswordFile: String?

    @Option(
        help: ArgumentHelp(
            "For a restore: put the documents into this s3://BUCKET/PREFIX. (default: the cluster's, or else the backup's)",
            valueName: "url"))
    var documentBucket: String?

    @Option(
        help: ArgumentHelp("Where temporary files go. (default: $TMPDIR or /tmp)", valueName: "dir")
    )
    var scratchDir: String?

    private var directory: RecoveryDirectory { place.directory }

    func validate() throws {
        try connection.validateForRecovery()
        guard approver.isEmpty != (plan == nil) else {
            throw ValidationError(
                "give either --approver KEY, or --plan HASH to run without a second person")
        }
    }

    func run() async throws {
        try await reportingFailures {
            let key =
                try signingKey.map {
                    try readFile($0, for: "--signing-key") { try SigningKey.parse(file: $0) }
                } ?? SigningKey.generate()
            guard directory.has(.plan) else {
                throw refusal(
                    "\(directory.path) has no plan; make one with `spinectl recover plan`")
            }
            try await place.exclusively { try await carryOut(signingWith: key) }
        }
    }

    @inline(never) private func carryOut(signingWith key: SigningKey) async throws {
        let plan = try directory.plan()
        let expected: [String] = try SignerOptions.parse(keys: signer, of: "--signer").map(
            \.description)
        guard signer.isEmpty || plan.signers.allSatisfy({ expected.contains($0) }) else {
            throw refusal(
                "the plan trusts a key that is not a --signer; read it with `spinectl recover show`; nothing was done"
            )
        }
        var report = try directory.progress(of: plan) ?? RecoveryReport(plan)
        report.approver = try authorise(report, reporter: key.signer)?.description
        let administrator = try adminPasswordFile.map {
            try Administrator(
                password: try PasswordOptions.read($0, option: "--admin-password-file"))
        }
        let backups = try plan.backups(
            identities: try TrustOptions.identities(in: identity),
            workspace: Workspace(scratch: scratchDir, say: complain))
        var recovery = RecoveryRun(
            report, in: directory, from: backups, on: connection, administrator: administrator)
        recovery.options = connection.arguments(identities: identity)
        recovery.documentBucket = documentBucket
        try await recovery.finish()
        if !directory.has(.report) { try await sign(recovery.report, with: key) }
        let signed = try SignedDocument(
            verifying: try directory.read(.report), named: directory[.report])
        report = try RecoveryReport(decoding: signed.content, named: directory[.report])
        if report.account == nil {
            complain(
                "warning: a plan of version 1 was not reconciled with the archive; run `spinectl recover check`"
            )
        }
        let list: Worklist? = try recovery.worklist ?? Worklist.read(in: directory)
        let totals: Worklist.Totals? = list?.totals ?? report.totals
        if let totals, totals.unaccounted > 0 {
            throw refusal(
                "the run has ended, but a later `spinectl recover check` says: \(totals.verdict); see \(directory[.currentPage])"
            )
        }
        let limits: [String] = [totals?.doubt, totals?.limitation].compactMap(\.self)
        try output.print(
            columns: [],
            rows: RecoverCommand.rows(
                report.facts(with: list, in: directory) + [
                    ("Report", ["\(directory[.page]), signed by \(signed.signer)"])
                ])
                + [
                    [
                        "recovered"
                            + (limits.isEmpty ? "" : ", but \(limits.joined(separator: ", and "))")
                    ]
                ],
            json: report)
    }

    /// - Returns: the second person, if there is one.
    private func authorise(_ report: RecoveryReport, reporter: Signer) throws -> Signer? {
        if let plan {
            guard plan.lowercased().filter({ !$0.isWhitespace }) == report.planSha256 else {
                throw refusal(
                    "the plan has changed, or --plan is not its hash; read it with `spinectl recover show`; nothing was done"
                )
            }
            return nil
        }
        guard directory.has(.approval) else {
            throw refusal(
                "the plan is not approved; a second person runs `spinectl recover approve \(directory.path)`"
            )
        }
        let signer = try report.plan.check(
            approval: try directory.read(.approval),
            by: try SignerOptions.parse(keys: approver, of: "--approver"), start: report.started)
        guard signer != reporter else {
            throw refusal(
                "--signing-key is the approver's key; nobody can approve their own recovery")
        }
        return signer
    }

    private func sign(_ finished: RecoveryReport, with key: SigningKey) async throws {
        var report = finished
        let page = Bytes(report.html(signedBy: key.signer).utf8)
        report.pageSha256 = try DrillReport.sha256(ofPage: page)
        try directory.write(page, to: .page)
        try directory.write(
            try await SignedDocument(signing: report, with: key.signing).bytes, to: .report)
        if signingKey == nil {
            complain("warning: the report is signed with a one-time key; note the signer")
        }
    }
}
