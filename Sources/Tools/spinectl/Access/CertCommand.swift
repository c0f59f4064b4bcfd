import ArgumentParser

struct CertCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cert", abstract: "Create TLS certificates for a test cluster.",
        subcommands: [CertCreateCommand.self])
}
