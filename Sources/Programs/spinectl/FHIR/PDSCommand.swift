import ArgumentParser
import FHIRTools

struct PDSCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "pds", abstract: "Administer the Personal Demographics Service.",
        examples: ["spinectl pds block list"],
        subcommands: [Block.self])

    struct Block: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "block",
            abstract: "Manage the blocks of NHS numbers for new patients.",
            examples: ["spinectl pds block list"],
            subcommands: [Add.self, List.self, Retire.self])
    }

    struct Add: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "add",
            abstract: "Assign a block of NHS numbers to this cluster.",
            discussion: "The block must never have been assigned to any other cluster.",
            examples: ["spinectl pds block add 9990100000-9990199999"])

        @OptionGroup var options: Options
        @Argument(help: "The first and last number, such as 9990000000-9990099999.")
        var block: String

        func run() async throws { try await options.run(.add(block)) }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list",
            abstract: "List the blocks in order of use.",
            examples: ["spinectl pds block list"])

        @OptionGroup var options: Options

        func run() async throws { try await options.run(.list) }
    }

    struct Retire: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "retire",
            abstract: "Permanently stop issuing numbers from a block.",
            examples: ["spinectl pds block retire 9990100000-9990199999"])

        @OptionGroup var options: Options
        @Argument(help: "The block, as `list` shows it.")
        var block: String

        func run() async throws { try await options.run(.retire(block)) }
    }

    struct Options: ParsableArguments {
        @OptionGroup var connection: FHIRConnectionOptions
        @OptionGroup var output: OutputOptions

        func run(_ request: Servers.NumberBlockRequest) async throws {
            try await FHIRCommand.run {
                let blocks = try connection.servers().numberBlocks(request)
                try output.print(
                    columns: ["BLOCK", "STATUS", "NEXT", "REMAINING"],
                    rows: blocks.map {
                        [$0.block, $0.status, $0.next ?? "-", "\($0.remaining)"].map {
                            printable($0)
                        }
                    },
                    json: blocks)
            }
        }
    }
}
