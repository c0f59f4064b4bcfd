extension BinaryInteger {
    /// "1 point", "2 points".
    package func counting(_ noun: String) -> String { "\(self) \(noun)\(self == 1 ? "" : "s")" }
}
