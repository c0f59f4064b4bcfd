import ArgumentParser

struct CertCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cert", abstract: "Create TLS certificates for a test cluster.",
        examples: ["spinectl cert create --dir tls --member n1=https://10.0.1.5:2380"],
        subcommands: [CertCreateCommand.self])
}
