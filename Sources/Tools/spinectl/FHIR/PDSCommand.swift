import ArgumentParser
import FHIRTools

struct PDSCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "pds", abstract: "Administers the Personal Demographics Service.",
        subcommands: [Block.self])

    struct Block: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Manages the blocks from which new patients get NHS numbers.",
            subcommands: [Add.self, List.self, Retire.self])
    }

    struct Add: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Assigns a block. It must never have been assigned to any other cluster.")

        @OptionGroup var options: Options
        @Argument(help: "The first and last number, such as 9990000000-9990099999.")
        var block: String

        func run() async throws { try await options.run(.add(block)) }
    }

    struct List: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Lists the blocks, in the order in which they are used.")

        @OptionGroup var options: Options

        func run() async throws { try await options.run(.list) }
    }

    struct Retire: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Stops issuing numbers from a block, for good.")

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
