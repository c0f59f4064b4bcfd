import Foundation
import Primitives
import Testing

@testable import NodeRuntime

@Suite struct ConfigurationFileTests {
    /// Any set of keys means what the same flags mean, and a flag overrides only its own key.
    @Test(arguments: 0..<100 as Range<UInt64>)
    func keysMeanWhatFlagsMean(seed: UInt64) throws {
        var generator = SeededGenerator(seed: seed)
        let served = StartFlag.etcds.filter {
            $0.meaning == .served && $0.name == $0.option && $0.name != "config-file"
        }
        let values = [("a b", "a b"), ("[x, 'y']", "x,y"), ("''", ""), ("--odd", "--odd")]
        let booleans = [("yes", "true"), ("False", "false"), ("off", "false"), ("true", "true")]
        var (text, overrides, expected) = ("", [String](), [String]())
        for flag in served.shuffled(using: &generator).prefix(8) {
            let choices = (flag.isBoolean ? booleans : values).shuffled(using: &generator)
            text += "\(flag.name): \(choices[0].0)\n"
            let isOverridden = Bool.random(using: &generator)
            let word = "--\(flag.name)=\(choices[isOverridden ? 1 : 0].1)"
            if isOverridden { overrides.append(word) }
            expected.append(word)
        }
        let file = FileManager.default.temporaryDirectory.appending(path: "\(UUID()).yaml")
        try Data(text.utf8).write(to: file)
        defer { try? FileManager.default.removeItem(at: file) }

        let option = "--config-file=\(file.path)"
        let read = try StartArguments(overrides + [option], environment: [:])
        let flags = try StartArguments(expected, environment: [:])
        #expect(read.words.sorted() == (flags.words + [option]).sorted(), "\(text)")
        #expect(read.warnings.count == overrides.count)
    }
}
