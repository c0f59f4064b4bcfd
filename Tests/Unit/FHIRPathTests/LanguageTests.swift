import FHIRPath
import Testing

@Suite struct LanguageTests {
    @Test func syntax() {
        expectOutcomes(
            #"""
            1 + 2 * 3 - 4 ==> 3
            (1 + 2) * 3 ==> 9
            10 - 3 - 2 ==> 5
            - -1 + -2 ==> -1
            true or false and false ==> true
            1 | 2 = 1 | 2 ==> true
            1 + 1 is Integer ==> true
            1 /* one */ + 2 // two ==> 3
            'a\u00e9\'\\\ud83d\ude00' ==> aé'\😀
            -2147483648 ==> -2147483648
            2147483648 ==> syntax error
            '\ud83d' ==> syntax error
            'open ==> syntax error
            1 /* open ==> syntax error
            "a" ==> syntax error
            1 2 ==> syntax error
            (1 ==> syntax error
            @2023-02-29 ==> syntax error
            @T24:00 ==> syntax error
            nothing() ==> semantic error
            first(1) ==> semantic error
            1 is Nothing ==> semantic error
            %nothing ==> evaluation error
            $index ==> evaluation error
            %`vs-a` | %'ext-b' ==> http://hl7.org/fhir/ValueSet/a, http://hl7.org/fhir/StructureDefinition/b
            """#)
    }

    @Test func errorsNameTheCause() {
        #expect(throws: FHIRPathError(.syntax, "expected ')' at byte 8 of the expression")) {
            try FHIRPathExpression("where(a b")
        }
        let mismatch = "'-' does not apply to System.String and System.Integer"
        #expect(throws: FHIRPathError(.evaluation, mismatch)) {
            try FHIRPathExpression("'a' - 1").evaluate(on: nil)
        }
    }

    @Test func threeValuedLogic() {
        let values = ["true", "false", "{}"]
        for (name, table) in [
            ("and", "true false {} false false false {} false {}"),
            ("or", "true true true true false {} true {} {}"),
            ("xor", "false true {} true false {} {} {} {}"),
            ("implies", "true false {} true true true true {} {}"),
        ] {
            let results = values.flatMap { a in values.map { outcome("\(a) \(name) \($0)") } }
            #expect(results.joined(separator: " ") == table, "\(name)")
        }
    }

    @Test func collections() {
        expectOutcomes(
            """
            'a' | 'b' | 'a' ==> a, b
            1 | 1.0 | 1 '1' | 2 ==> 1, 2
            (1|2|3|4|5|6|7|8|9|10|9.0|10 '1'|1 'm'|100 'cm').count() ==> 11
            (1|2|3).where($this > 1).select($this * 10 + $index) ==> 20, 31
            (1|2).select((5|6).select($index).combine($index)) ==> 0, 1, 0, 0, 1, 1
            (1|2|3).aggregate($total * $this, 2) ==> 12
            1.repeat(iif($this < 4, $this + 1, 1)) ==> 2, 3, 4, 1
            (1|2|3).skip(-1).take(2) ==> 1, 2
            (1|2)[2] | (1|2)[-1] ==> {}
            1.combine(1).combine(2).intersect(1) ==> 1
            1.combine(1).combine(2).exclude(2) ==> 1, 1
            {}.all(false) and {}.allTrue() and {}.allFalse() and {}.subsetOf(1) ==> true
            (true|false).anyFalse() and (true|false).allTrue().not() ==> true
            (1|2).supersetOf(2|3) ==> false
            (1|2).single() ==> evaluation error
            (1|2) in (1|2) ==> evaluation error
            1.allTrue() ==> evaluation error
            1 in {} ==> false
            (1|2) ~ (2|1) ==> true
            1.combine(1) ~ (1|2) ==> false
            """)
    }

    @Test func strings() {
        expectOutcomes(
            #"""
            'e\u0301' = '\u00e9' ==> false
            'Ab\tc' ~ 'aB C' ==> true
            'né😀x'.length() | 'né😀x'.indexOf('x') ==> 4, 3
            'né😀x'.substring(1, 2) ==> é😀
            'abc'.substring(3) ==> {}
            'abc'.substring(1, -1).length() ==> 0
            'abc'.indexOf('d') ==> -1
            'aaa'.replace('aa', 'b') ==> ba
            'ab'.toChars() ==> a, b
            'a,,b'.split(',').count() ==> 3
            ' a b '.trim().upper() ==> A B
            'a' + {} ==> {}
            'a' & {} & 'b' ==> ab
            1.startsWith('1') ==> evaluation error
            """#)
    }

    @Test func conversions() {
        expectOutcomes(
            #"""
            'Yes'.toBoolean() | 0.0.toBoolean() | 2.toBoolean() ==> true, false
            '+7'.toInteger() | '7.0'.toInteger() | '3000000000'.toInteger() ==> 7
            '1.50'.toDecimal() | '1e3'.toDecimal() | '.5'.toDecimal() ==> 1.50
            @2020-05-01T23:00:00-05:00.toDate() ==> 2020-05-01
            @2020-05.toDateTime().type().name ==> DateTime
            '2020-02-30'.convertsToDate() ==> false
            '10:30'.toTime() ==> 10:30
            '5 \'mg\''.toQuantity() | '2 days'.toQuantity() | '5 mg'.toQuantity() ==> 5 'mg', 2 days
            {}.convertsToInteger() ==> {}
            """#)
    }

    @Test func numbers() {
        expectOutcomes(
            """
            0.1 + 0.2 = 0.3 ==> true
            1.50 * 2.0 ==> 3.000
            2 / 3 ==> 0.6666666666666666666666666667
            1234567890123456789.12345678 + 0.00000001 ==> 1234567890123456789.12345679
            2147483647 + 1 ==> {}
            -2147483648 div -1 ==> {}
            1 / 0 | 1 mod 0 | 1.0 div 0 ==> {}
            -7 div 2 | -7 mod 2 | 5.5 mod 0.7 | 5.5 div 0.7 ==> -3, -1, 0.6, 7
            2.5.round() | (-2.5).round() | 1.005.round(2) ==> 3, -3, 1.01
            (-1.5).floor() | (-1.5).ceiling() | 1.9.truncate() ==> -2, -1, 1
            2.sqrt() | (-1).sqrt() ==> 1.4142135623731
            1.exp() ==> 2.71828182845905
            10.ln() | 0.ln() ==> 2.30258509299405
            1000.log(10) | 5.log(1) ==> 3
            1.1.power(2) | 2.0.power(-2) | 9.power(0.5) | 2.power(31) ==> 1.21, 0.25, 3
            1.round(-1) ==> evaluation error
            1.24 ~ 1.2 and 1.25 !~ 1.2 ==> true
            """)
    }

    @Test func datesAndTimes() {
        let now = Temporal(microsecondsSinceEpoch: 1_709_249_400_125_999, offsetMinutes: 60)
        expectOutcomes(
            """
            now() | today() | timeOfDay() ==> 2024-03-01T00:30:00.125+01:00, 2024-03-01, 00:30:00.125
            @2024-01-31 + 1 month | @2024-02-29 + 1 year ==> 2024-02-29, 2025-02-28
            @2024-01-15 - 13 months ==> 2022-12-15
            @2024-03-01T00:00:00Z - 1 second ==> 2024-02-29T23:59:59Z
            @2024-03-01T00:00:00.000Z - 0.1 's' ==> 2024-02-29T23:59:59.900Z
            @2014 + 23 months | @2016 + 365 days | @2014-01 + 59 days ==> 2015, 2017, 2014-02
            @2024-01-01 + 47 hours | @2024-01-01 + 7.9 days ==> 2024-01-02, 2024-01-08
            @T23:30 + 45 minutes ==> 00:15
            @9999-12-31 + 1 day | @2020 - 2000000000 years ==> {}
            @T10:00 + 1 day ==> evaluation error
            @2024-01-01 + 1 'mo' ==> evaluation error
            @2024-01-01T00:30+01:00 = @2023-12-31T23:30Z ==> true
            @2024-01-01T10:00:00.5Z > @2024-01-01T10:00:00.25Z ==> true
            @2024-01 < @2024-01-15 ==> {}
            @2024-01 < @2024-02-01 ==> true
            @2024-01 ~ @2024-01-15 ==> false
            @2024-01-01T10:00 < @2024-01-01T12:00Z ==> {}
            @2024-01-01T10:00 < @2024-01-03T10:00Z ==> true
            @2024-01-01 < @T10:00 ==> evaluation error
            """, in: FHIRPathEnvironment(now: now))
        #expect(outcome("now()") == "evaluation error")
    }

    @Test func quantities() {
        expectOutcomes(
            """
            1 'mg' = 1000 'ug' and 1 'mg' > 999 'ug' ==> true
            1 'mg' = 1 'mL' ==> {}
            1 'mg' < 1 'mL' ==> {}
            1 'mg' ~ 1 'mL' ==> false
            1 'mmol/L' = 1 'umol/mL' ==> true
            60 '/h' = 1 '{beats}/min' ==> true
            5 '10*9/L' = 5000 '/uL' ==> true
            1 '[IU]' = 1000 'm[iU]' ==> true
            1 '[IU]' = 1 ==> {}
            1 'unknown' < 2 'unknown' ==> true
            37 'Cel' = 98.6 '[degF]' ==> true
            (98.6 '[degF]').toQuantity('Cel') = 37 'Cel' ==> true
            37 'Cel' + 1 'K' ==> {}
            (11 '[stone_av]').toQuantity('kg') ==> 69.85322498 'kg'
            1 'g' + 5 'mg' | 1 'h' - 15 'min' ==> 1005 'mg', 45 'min'
            2 'mg/kg' * 70 'kg' = 140 'mg' ==> true
            10 'mg' / 2 'mL/h' ==> 5 'mg/(mL/h)'
            3 * 2 days | 6 'm' / 2 'm' ==> 6 days, 3 '1'
            1 year = 12 months and 1 year ~ 1 'a' ==> true
            1 month = 1 'mo' ==> {}
            (5 'mg').value | (5 'mg').unit ==> 5, mg
            """)
    }
}
