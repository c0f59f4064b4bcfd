import AccessModel
import ArgumentParser
import BackupRepository
import Cryptography
import Primitives
import RecoveryUndo

/// docs/operations/recovery.md.
struct RecoverCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "recover",
        abstract: "Recover from an attack or a loss, and keep the honest writes.",
        discussion:
            "Make a plan, have a second person approve it, and run it. One directory holds the plan, the progress and the reports.",
        examples: ["spinectl recover show incident"],
        subcommands: [
            RecoverPlanCommand.self, Show.self, Approve.self, RecoverRunCommand.self,
            RecoverCheckCommand.self,
        ])

    static func rows(_ facts: [(name: String, values: [String])]) -> [[String]] {
        facts.flatMap { name, values in
            values.enumerated().map { [$0 == 0 ? name : "", escaped($1)] }
        }
    }

    static func rows(_ plan: RecoveryPlan, in directory: RecoveryDirectory) throws -> [[String]] {
        rows(
            plan.facts + [("Patients affected", [directory[.impact]]), ("Plan", [try plan.hash()])])
    }

    static func show(_ directory: RecoveryDirectory, _ output: OutputOptions) throws {
        struct Shown: Encodable {
            var plan: RecoveryPlan
            var planSha256: String
            var steps: [RecoveryReport.Outcome]
            var worklist: Worklist?
        }
        let plan = try directory.plan()
        let progress = try directory.progress(of: plan)
        let list: Worklist? = try Worklist.read(in: directory)
        try output.print(
            columns: [],
            rows: try rows(plan, in: directory)
                + rows(progress?.facts(with: list, in: directory) ?? [])
                + (list.map { [[$0.totals.verdict]] } ?? []),
            json: Shown(
                plan: plan, planSha256: try plan.hash(), steps: progress?.steps ?? [],
                worklist: list))
    }

    struct Show: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "show",
            abstract: "Show a plan, its progress and its worklist, without a cluster or keys.",
            examples: ["spinectl recover show incident"])

        @OptionGroup var place: RecoveryDirectoryArgument
        @OptionGroup var output: OutputOptions

        func run() async throws {
            try await reportingFailures { try RecoverCommand.show(place.directory, output) }
        }
    }

    struct Approve: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "approve",
            abstract: "Sign a plan offline, as the second person.",
            discussion:
                "At a terminal it shows the plan and asks first. The run must start within 24 hours.",
            examples: ["spinectl recover approve incident --signing-key approver.pem"])

        @OptionGroup var place: RecoveryDirectoryArgument
        @OptionGroup var output: OutputOptions

        @Option(
            help: ArgumentHelp(
                "The approver's key, from `openssl genpkey -algorithm ed25519`.", valueName: "file")
        )
        var signingKey: String

        func run() async throws {
            try await reportingFailures {
                let key = try readFile(signingKey, for: "--signing-key") {
                    try SigningKey.parse(file: $0)
                }
                let directory = place.directory
                let plan = try directory.plan()
                try directory.checkImpact(of: plan)
                let request = try plan.clusterApprovalRequest()
                let approval = try ApprovalCommand.sign(
                    try plan.approvalRequest(),
                    shownAs: OutputOptions.table([], try RecoverCommand.rows(plan, in: directory)),
                    with: key,
                    validSeconds: Approval.validSecondsMax)
                try directory.write(Bytes("\(approval)\n".utf8), to: .approval)
                if let request {
                    let expiry = UTCTime.now.adding(seconds: Approval.validSecondsMax)
                    let signed = try Approval(of: request, until: expiry, signedWith: key)
                    try directory.write(
                        Bytes("\(Base64.url.encode(signed.encoded))\n".utf8), to: .clusterApproval)
                }
                try output.print(
                    line: "approved by \(key.signer) in \(directory[.approval])",
                    json: ["approver": "\(key.signer)", "planSha256": try plan.hash()])
            }
        }
    }
}
