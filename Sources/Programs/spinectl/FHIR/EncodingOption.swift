import ArgumentParser
import TextFiles

extension TextFile.Encoding: ExpressibleByArgument {}

struct EncodingOption: ParsableArguments {
    @Option(
        name: .customLong("encoding"),
        help: ArgumentHelp("The encoding of the files.", valueName: "name"))
    var value: TextFile.Encoding = .utf8
}
