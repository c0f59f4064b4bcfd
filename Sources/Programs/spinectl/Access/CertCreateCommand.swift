import ArgumentParser
import OperatorTools

/// `spinectl cert create`. Works on files only, and prints one row per new certificate.
struct CertCreateCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "create",
        abstract: "Create CAs and server, peer and client certificates.",
        discussion: """
            Writes ca.pem for clients and servers, peer-ca.pem for peers, NAME.pem and \
            peer-NAME.pem for each member, and NAME.pem for each client. The key of FILE.pem is \
            FILE-key.pem. Run it again to add members or clients: it reuses the CAs in the \
            directory and never overwrites a file.
            """,
        examples: [
            "spinectl cert create --dir tls --member n1=https://10.0.1.5:2380",
            "spinectl cert create --dir tls --client alice",
        ])

    @Option(help: "The directory for the files. It is created if necessary.")
    var dir: String
    @Option(
        help: ArgumentHelp(
            "A member and its peer URL, as in --initial-cluster. Repeatable or comma-separated.",
            valueName: "name=url"))
    var member: [String] = []
    @Option(
        help: """
            A further host name or IP address for the server certificates, which always name the \
            member's peer hosts and localhost. Repeatable or comma-separated.
            """)
    var host: [String] = []
    @Option(
        help: ArgumentHelp(
            "The common name of a client certificate. Repeatable.", valueName: "name"))
    var client: [String] = []
    @Option(help: "Days until the certificates expire. A new CA lasts ten years.")
    var days = 365
    @OptionGroup var output: OutputOptions

    func run() throws {
        let plan: CertificatePlan
        do throws(CertificateToolsError) {
            plan = try CertificatePlan(members: member, hosts: host, clients: client, days: days)
        } catch {
            throw ValidationError(error.description)
        }
        let created: [CertificateDirectory.Created]
        do throws(CertificateToolsError) {
            created = try CertificateDirectory.create(plan, in: dir)
        } catch {
            throw refusal(error.description)
        }
        try output.print(
            columns: ["PURPOSE", "NAME", "CERTIFICATE", "KEY"],
            rows: created.map { [$0.purpose, $0.name, $0.certificate, $0.key] }, json: created)
    }
}
