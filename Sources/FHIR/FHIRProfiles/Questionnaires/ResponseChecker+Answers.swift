import FHIRPath
import FHIRSchema
import FHIRTerminology
import FHIRValidation
import JSON

/// The rules for one answer.
extension ResponseChecker {
    func checkAnswer(_ answer: FHIRNode, to item: Item, isAlone: Bool) throws {
        try checker.charge(1 + item.node.json.list("extension").count)
        guard let value = answer.value else {
            // An extension can say why it is absent.
            guard item.node.json["required"] == true, answer.json["extension"] == nil else {
                return
            }
            return checker.report(
                .required, severity: omission, at: answer,
                "\(item.name) is required, but has no value.")
        }
        let (types, type) = (Self.answerTypes(of: item), value.type.code)
        guard types.contains(type) else {
            return reject(
                value, item, "a value of type \(types.joined(separator: " or ")), not \(type)")
        }
        guard value.json != .null else { return }
        try checkOptions(value, item, isAlone: isAlone)
        try checkText(value, item)
        checkRange(value, item)
        switch type {
        case "Quantity": try checkUnit(value, item)
        case "Attachment": checkAttachment(value, item)
        case "Reference": try checkTarget(value, item)
        default: break
        }
    }

    private static func answerTypes(of item: Item) -> [String] {
        switch item.type {
        case "text": ["string"]
        case "url": ["uri"]
        case "attachment": ["Attachment"]
        case "reference": ["Reference"]
        case "quantity": ["Quantity"]
        case "choice" where item.options.isEmpty: ["Coding"]
        case "open-choice" where item.options.isEmpty: ["Coding", "string"]
        case "choice", "open-choice": ["Coding", "string", "integer", "date", "time", "Reference"]
        default: [String(item.type.prefix(64))]
        }
    }

    private func reject(
        _ value: FHIRNode, _ item: Item, _ expected: String, as code: ValidationIssue.Code = .value
    ) {
        checker.report(code, at: value, "\(item.name) takes \(expected).")
    }

    private func checkOptions(_ value: FHIRNode, _ item: Item, isAlone: Bool) throws {
        if let option = item.options[value.answerKey] {
            if !isAlone, option.extensionValue("questionnaire-optionExclusive") == true {
                reject(value, item, "no other answer beside \(value.json.excerpt)")
            }
            return
        }
        let isFreeText =
            value.type.code == "string" || value.type.code == "Coding" && value.json["code"] == nil
        if item.type == "open-choice", isFreeText { return }
        if !item.options.isEmpty {
            reject(value, item, "one of its options, not \(value.json.excerpt)", as: .codeInvalid)
        } else if let url = item.node.json["answerValueSet"]?.string,
            ["Coding", "string"].contains(value.type.code)
        {
            try checkCode(value, item, in: url)
        }
    }

    private func checkCode(_ value: FHIRNode, _ item: Item, in valueSet: String) throws {
        let json = value.json
        let system = json.string == nil ? json["system"]?.string ?? "" : nil
        let code = (json["code"] ?? json).string ?? ""
        switch try terminology.contains(system: system, code: code, valueSet: valueSet) {
        case .member:
            guard let display = try terminology.correctedDisplay(of: json, in: valueSet) else {
                return
            }
            // A response in another language may have translated it.
            let language = value.enclosingResource?.json["language"]?.string ?? "en"
            checker.report(
                .codeInvalid, severity: language.hasPrefix("en") ? .error : .warning, at: value,
                child: "display",
                "The code \(excerpt(code)) means \(excerpt(display)). Correct the code or the display."
            )
        case .notMember:
            reject(
                value, item, "a code of \(excerpt(valueSet)), not \(json.excerpt)", as: .codeInvalid
            )
        case .unknown(let reason):
            checker.skip(
                .notFound, at: value,
                "The code was not checked against \(excerpt(valueSet)): \(reason)")
        }
    }

    private func checkText(_ value: FHIRNode, _ item: Item) throws {
        guard let text = value.json.string ?? value.json.decimalValue?.description else { return }
        let length = text.unicodeScalars.count
        if let most = item.node.json["maxLength"]?.decimalValue?.integer, length > most {
            reject(value, item, "at most \(most) characters, not \(length)", as: .tooLong)
        }
        if let least = item.limit("minLength"), length < least {
            reject(value, item, "at least \(least) characters, not \(length)")
        }
        if item.type == "string", text.containsByte(where: { $0 == 0x0A || $0 == 0x0D }) {
            checker.report(
                .value, severity: .warning, at: value, "\(item.name) is meant for one line of text."
            )
        }
        guard let pattern = item.values("regex").first?.json.string else { return }
        let verdict = try checker.holds(
            parse("%text.matchesFull(%pattern)"), on: value,
            rule: "The pattern \(excerpt(pattern))",
            variables: ["text": [.string(text)], "pattern": [.string(pattern)]])
        if verdict == .no { reject(value, item, "text that matches \(excerpt(pattern))") }
    }

    private func checkRange(_ value: FHIRNode, _ item: Item) {
        let number = (value.json["value"] ?? value.json).decimalValue
        if let most = item.limit("maxDecimalPlaces"), let number, number.scale > most {
            reject(value, item, "at most \(most) decimal places, not \(number.scale)")
        }
        for (name, words, sign) in [("min", "at least", -1), ("max", "at most", 1)] {
            for bound in item.values("\(name)Value")
                + item.values("sdc-questionnaire-\(name)Quantity")
            {
                // A plain number bounds a quantity in any unit.
                let actual = bound.json.decimalValue == nil ? value : value.value ?? value
                let limit = bound.json.excerpt
                if let order = Checker.compare(actual.systemValue, bound.systemValue) {
                    if order.signum() == sign {
                        reject(value, item, "\(words) \(limit), not \(value.json.excerpt)")
                    }
                } else if case .quantity = actual.systemValue, case .quantity = bound.systemValue {
                    reject(value, item, "a unit that can be compared with its limit \(limit)")
                } else {
                    checker.skip(
                        .processing, at: value,
                        "The value cannot be compared with the limit \(limit).")
                }
            }
        }
    }

    private func checkUnit(_ value: FHIRNode, _ item: Item) throws {
        let units = item.values("questionnaire-unitOption")
        let isListed = units.contains {
            $0.json["code"] == nil
                ? $0.json["display"] == value.json["unit"] : $0.answerKey == value.answerKey
        }
        if isListed { return }
        if let url = item.values("questionnaire-unitValueSet").first?.json.string {
            try checkCode(value, item, in: url)
        } else if !units.isEmpty {
            reject(value, item, "one of the units \(Self.listed(units))", as: .codeInvalid)
        }
    }

    private func checkAttachment(_ value: FHIRNode, _ item: Item) {
        let types = item.values("mimeType")
        let type = (value.json["contentType"]?.string ?? "").prefix { $0 != ";" && $0 != " " }
            .lowercased()
        let names = [type, "\(type.prefix { $0 != "/" })/*", "*/*"]
        if !types.isEmpty,
            !types.contains(where: { names.contains($0.json.string?.lowercased() ?? "*") })
        {
            reject(value, item, "one of the content types \(Self.listed(types))")
        }
        guard let most = item.limit("maxSize") else { return }
        let digits = value.json["data"]?.string?.utf8.count { $0 > 0x20 && $0 != UInt8(ascii: "=") }
        if let size = digits.map({ $0 * 3 / 4 }) ?? value.json["size"]?.decimalValue?.integer,
            size > most
        {
            reject(value, item, "at most \(most) bytes, not \(size)", as: .tooLong)
        }
    }

    private func checkTarget(_ value: FHIRNode, _ item: Item) throws {
        try checker.checkTarget(
            of: value,
            profiles: item.values("questionnaire-referenceProfile").compactMap(\.json.string))
        let types = item.values("questionnaire-referenceResource")
        guard !types.isEmpty else { return }
        guard let type = try checker.targetType(of: value) else {
            return checker.skip(
                .processing, at: value,
                "\(item.name) takes a reference to one of \(Self.listed(types)), but this one shows no type."
            )
        }
        if !types.contains(where: { $0.json == .string(type.name) || $0.json == "Resource" }) {
            reject(value, item, "a reference to one of \(Self.listed(types)), not \(type.name)")
        }
    }

    private static func listed(_ nodes: [FHIRNode]) -> String {
        JSONValue.array(nodes.map(\.json)).excerpt
    }
}
