import ArgumentParser
import Foundation
import Logging
import NodeRuntime

extension Spined {
    /// Merges the command line, etcd's variables and the configuration file, then parses them.
    static func main() async {
        StopSignals.ignoreHangup()
        let commandLine = Array(CommandLine.arguments.dropFirst())
        let environment = ProcessInfo.processInfo.environment
        var arguments: StartArguments?
        do {
            let given = try StartArguments(commandLine, environment: environment) { ownFlags }
            arguments = given
            let command = try parse(given.words)
            for warning in given.warnings { command.log.format.say(warning, level: .warning) }
            try await command.run()
        } catch {
            guard exitCode(for: error) != .success else {
                print(HelpLayout.arranged(fullMessage(for: error), in: optionSections))
                exit()
            }
            func value(_ flag: String) -> String? {
                if let arguments { return arguments.value(of: flag) }
                return StartArguments.uncheckedValue(
                    of: flag, commandLine, environment: environment)
            }
            let format = LogFormat(logFormat: value("log-format"), logger: value("logger"))
            fail(error, arguments: arguments, format: format)
        }
    }

    private static func fail(
        _ error: any Error, arguments: StartArguments?, format: LogFormat
    ) -> Never {
        let reason = (error as? ConfigurationError)?.description ?? message(for: error)
        // In text, the parser prints its own errors, with the usage.
        let isPrinted = error is ConfigurationError || format == .json
        if isPrinted { format.say(reason, level: .error) }
        for origin in arguments?.origins(of: reason) ?? [] { format.say(origin, level: .error) }
        exit(withError: isPrinted ? exitCode(for: error) : error)
    }

    /// Every flag by name, and whether it is Boolean. It comes from the parser, so that a new flag
    /// is a key of the configuration file without being listed anywhere else.
    private static var ownFlags: [String: Bool] {
        let help: HelpDump
        do {
            help = try JSONDecoder().decode(HelpDump.self, from: Data(_dumpHelp().utf8))
        } catch {
            preconditionFailure("the format of ArgumentParser's help dump has changed: \(error)")
        }
        var flags: [String: Bool] = [:]
        for argument in help.command.arguments {
            if let name = argument.preferredName?.name { flags[name] = argument.kind == "flag" }
        }
        return flags.filter { !["help", "version"].contains($0.key) }
    }
}

/// A part of the output of `--experimental-dump-help`.
private struct HelpDump: Decodable {
    struct Name: Decodable { let name: String }
    struct Argument: Decodable {
        let kind: String
        let preferredName: Name?
    }
    struct Command: Decodable { let arguments: [Argument] }

    let command: Command
}
