/// A flag as etcd's users write it, and what `spined` makes of it. docs/reference/flags.md says it to them.
package struct StartFlag: Hashable, Sendable {
    package enum Meaning: Hashable, Sendable {
        /// `spined` has it.
        case served
        /// It tunes or switches what this store does in another way: taken, with a warning that says why.
        ///
        /// - Parameter as: values that ask for what is done here anyway; they are taken in silence.
        case idle(as: [String] = [], String)
        /// Whoever gives it relies on it. Taken with those values only.
        case refused(as: [String] = [], String)
    }

    /// Without the dashes.
    package let name: String
    /// Stands alone, or with a value behind `=`.
    package let isBoolean: Bool
    package let meaning: Meaning

    init(_ name: String, isBoolean: Bool = false, _ meaning: Meaning) {
        self.name = name
        self.isBoolean = isBoolean
        self.meaning = meaning
    }

    /// How `spined` names it: a flag that has left etcd's experiments is one with what it was.
    var option: String {
        let experiment = "experimental-"
        guard meaning == .served, name.hasPrefix(experiment) else { return name }
        return String(name.dropFirst(experiment.count))
    }

    /// What sets an etcd flag from the environment.
    package var variable: String {
        StartArguments.variablePrefix + String(name.uppercased().map { $0 == "-" ? "_" : $0 })
    }

    /// As Go reads a truth value (`strconv.ParseBool`).
    static func truth(_ text: String) -> Bool? {
        switch text {
        case "1", "t", "T", "true", "TRUE", "True": true
        case "0", "f", "F", "false", "FALSE", "False": false
        default: nil
        }
    }
}
