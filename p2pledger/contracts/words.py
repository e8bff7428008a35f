"""How terms are called, and what their words mean, in English and Chinese."""

from __future__ import annotations

from typing import Final, NamedTuple

__all__ = ["CHOICES", "EVENTS", "ROLES", "TERMS", "Said"]


class Said(NamedTuple):
    """The same in both languages."""

    english: str
    chinese: str


def _said(table: str) -> dict[str, Said]:
    """Lines such as ``name | English | 中文``."""
    lines = (tuple(map(str.strip, line.split("|"))) for line in table.strip().splitlines())
    return {name: Said(english, chinese) for name, english, chinese in lines}


TERMS: Final = _said("""
contractType | Type | 合约类型
contractID | Identifier | 合约编号
contractRole | Side of the creator | 创建方角色
creatorID | Creator | 创建方
counterpartyID | Counterparty | 对手方
marketObjectCode | Code of its price | 市场代码
contractStructure | Built on | 合约结构
contractDealDate | Agreed on | 签约日
statusDate | Terms as of | 状态日
calendar | Business days | 营业日历
businessDayConvention | Payments on holidays | 营业日惯例
endOfMonthConvention | Ends of months | 月末惯例
currency | Currency | 币种
currency2 | Second currency | 第二币种
settlementCurrency | Paid in | 结算币种
initialExchangeDate | Paid out on | 起息日
maturityDate | Maturity | 到期日
amortizationDate | Paid off if nothing remains on | 摊还截止日
notionalPrincipal | Principal | 名义本金
notionalPrincipal2 | Amount of the second currency | 第二币种金额
premiumDiscountAtIED | Premium, or discount if negative | 溢价（负数为折价）
quantity | Quantity | 数量
unit | Unit | 单位
marketValueObserved | Market value | 市场价值
purchaseDate | Bought on | 买入日
priceAtPurchaseDate | Price bought at | 买入价格
terminationDate | Ended early on | 提前终止日
priceAtTerminationDate | Price ended at | 终止价格
nominalInterestRate | Interest rate a year | 年利率
nominalInterestRate2 | First floating rate a year | 首期浮动年利率
dayCountConvention | Day count | 计息基准
accruedInterest | Interest accrued by then | 应计利息
cycleAnchorDateOfInterestPayment | Interest first paid on | 首次付息日
cycleOfInterestPayment | Interest paid | 付息周期
cyclePointOfInterestPayment | Interest paid at | 付息时点
capitalizationEndDate | Interest added to the principal until | 利息资本化截止日
interestCalculationBase | Interest runs on | 计息本金
interestCalculationBaseAmount | Amount on which interest runs | 计息本金金额
cycleAnchorDateOfInterestCalculationBase | That amount first set anew on | 计息本金首次调整日
cycleOfInterestCalculationBase | That amount set anew | 计息本金调整周期
cycleAnchorDateOfPrincipalRedemption | Principal first paid back on | 首次还本日
cycleOfPrincipalRedemption | Principal paid back | 还本周期
nextPrincipalRedemptionPayment | Amount of each payment | 每期还款金额
cycleAnchorDateOfRateReset | Rate first set anew on | 首次利率重置日
cycleOfRateReset | Rate set anew | 利率重置周期
cyclePointOfRateReset | New rate holds from | 利率重置时点
marketObjectCodeOfRateReset | Reference rate | 参考利率
rateMultiplier | Reference rate times | 利率乘数
rateSpread | Spread on the reference rate | 利差
nextResetRate | Next rate, known already | 下期已定利率
fixingPeriod | Rate fixed ahead by | 定息提前期
lifeCap | Highest rate | 利率上限
lifeFloor | Lowest rate | 利率下限
periodCap | Highest rise at once | 单期最大升幅
periodFloor | Deepest fall at once | 单期最大降幅
scalingEffect | What follows an index | 指数挂钩对象
marketObjectCodeOfScalingIndex | Index | 挂钩指数
scalingIndexAtContractDealDate | Index when agreed | 签约时指数
notionalScalingMultiplier | Factor of the principal | 本金调整系数
interestScalingMultiplier | Factor of the interest | 利息调整系数
cycleAnchorDateOfScalingIndex | Index first looked up on | 指数首次观察日
cycleOfScalingIndex | Index looked up | 指数观察周期
feeBasis | Fee reckoned | 费用计算方式
feeRate | Fee | 费用或费率
feeAccrued | Fee accrued by then | 应计费用
cycleAnchorDateOfFee | Fee first paid on | 首次付费日
cycleOfFee | Fee paid | 付费周期
arrayCycleAnchorDateOfInterestPayment | Interest paid from | 各段付息起始日
arrayCycleOfInterestPayment | Interest paid | 各段付息周期
arrayCycleAnchorDateOfPrincipalRedemption | Principal changes from | 各段本金变动起始日
arrayCycleOfPrincipalRedemption | Principal changes | 各段本金变动周期
arrayNextPrincipalRedemptionPayment | Each change | 各段变动金额
arrayIncreaseDecrease | Directions of the changes | 各段变动方向
arrayCycleAnchorDateOfRateReset | Rate set anew from | 各段利率重置起始日
arrayCycleOfRateReset | Rate set anew | 各段利率重置周期
arrayRate | Rates, or spreads | 各段利率或利差
arrayFixedVariable | Kinds of these rates | 各段利率类型
prepaymentEffect | Early repayment | 提前还款
xDayNotice | Notice | 通知期
cycleAnchorDateOfDividend | First dividend on | 首次分红日
cycleOfDividend | Dividends | 分红周期
marketObjectCodeOfDividends | Dividends are announced as | 股息代码
nextDividendPaymentAmount | Dividend for each share | 每股股息
deliverySettlement | Settled by | 交割方式
settlementPeriod | Settled after | 交割期限
optionType | Right | 期权类型
optionExerciseType | Exercised | 行权方式
optionStrike1 | Strike price | 行权价
optionStrike2 | Strike price of the put | 第二行权价
futuresPrice | Price agreed on | 期货价格
exerciseDate | Exercised on | 行权日
exerciseAmount | Amount of the exercise | 行权金额
coverageOfCreditEnhancement | Part that is covered | 保障比例
creditEventTypeCovered | Covered failures | 保障的信用事件
guaranteedExposure | What is covered | 保障的敞口
contractPerformance | Standing | 履约状态
gracePeriod | Days of grace | 宽限期
delinquencyPeriod | Default after | 违约宽限期
delinquencyRate | Penalty rate a year | 罚息年利率
""")

_CHOICES: Final = _said("""
contractType PAM | Loan or bond, paid back at maturity | 到期一次还本的贷款或债券
contractType LAM | Loan, paid back in equal parts | 等额本金贷款
contractType NAM | Loan with fixed payments, maturity as agreed | 固定还款额贷款
contractType ANN | Annuity loan | 等额本息贷款
contractType LAX | Loan with listed payments | 按清单还款的贷款
contractType CLM | Call money | 通知贷款
contractType UMP | Account with interest | 计息活期账户
contractType CSH | Cash | 现金
contractType STK | Shares | 股票
contractType COM | Commodity | 商品
contractType FXOUT | Currency forward | 外汇远期
contractType SWPPV | Interest rate swap, fixed against floating | 固定对浮动利率互换
contractType SWAPS | Swap of two streams of payments | 两组现金流互换
contractType CAPFL | Cap or floor | 利率上限或下限
contractType OPTNS | Option | 期权
contractType FUTUR | Future | 期货
contractType CEG | Guarantee | 担保
contractType CEC | Collateral | 抵押担保
contractRole RPA | lends, or holds | 资产方（贷出或持有）
contractRole RPL | borrows, or owes | 负债方（借入或欠付）
contractRole RFL | receives the first leg | 收取第一腿
contractRole PFL | pays the first leg | 支付第一腿
contractRole RF | receives the fixed rate | 收取固定利率
contractRole PF | pays the fixed rate | 支付固定利率
contractRole BUY | buyer | 买方
contractRole SEL | seller | 卖方
calendar NC | every day | 每天
calendar MF | Monday to Friday | 周一至周五
businessDayConvention NOS | stay where they are | 不调整
businessDayConvention SCF | next business day, interest until then | 顺延至下一营业日，利息算至该日
businessDayConvention SCMF | next one in the month, interest until then | 当月内顺延，否则提前，利息算至该日
businessDayConvention CSF | next business day, the same interest | 顺延至下一营业日，利息不变
businessDayConvention CSMF | next one in the month, the same interest | 当月内顺延，否则提前，利息不变
businessDayConvention SCP | last one before, interest until then | 提前至上一营业日，利息算至该日
businessDayConvention SCMP | last one before in the month, interest until then | 当月内提前，否则顺延，利息算至该日
businessDayConvention CSP | last one before, the same interest | 提前至上一营业日，利息不变
businessDayConvention CSMP | last one before in the month, the same interest | 当月内提前，否则顺延，利息不变
endOfMonthConvention SD | same day of each month | 每月同日
endOfMonthConvention EOM | last day stays last day | 月末对月末
dayCountConvention AA | actual days over the days of their year | 实际天数／当年实际天数
dayCountConvention A360 | actual days over 360 | 实际天数／360
dayCountConvention A365 | actual days over 365 | 实际天数／365
dayCountConvention 30E360 | months of 30 days over 360 | 30E／360
dayCountConvention 30E360ISDA | months of 30 days over 360, February too | 30E／360（ISDA）
dayCountConvention 30A360 | 30/360, bond basis | 30／360（债券基准）
dayCountConvention 30U360 | 30/360 US, where February ends on the 30th | 30／360（美式，二月末按30日计）
dayCountConvention 28E336 | months of 28 days over 336 | 28E／336
dayCountConvention AAICMA | each period alike (ICMA) | 各付息期相等（ICMA 实际／实际）
interestCalculationBase NT | what is owed | 未偿本金
interestCalculationBase NTIED | what was paid out at first | 初始本金
interestCalculationBase NTL | what was owed at the last of some dates | 定期更新的本金
scalingEffect I00 | interest | 利息
scalingEffect 0N0 | principal | 本金
scalingEffect IN0 | interest and principal | 利息和本金
feeBasis A | as an amount | 固定金额
feeBasis N | on the principal | 按本金计收
arrayIncreaseDecrease INC | more is lent | 增加
arrayIncreaseDecrease DEC | paid back | 减少
arrayFixedVariable F | fixed | 固定
arrayFixedVariable V | spread on the reference rate | 浮动利差
prepaymentEffect M | allowed, and ends the loan earlier | 允许，并缩短期限
deliverySettlement D | delivery | 实物交割
deliverySettlement S | the difference in money | 现金差额结算
optionType C | to buy | 看涨
optionType P | to sell | 看跌
optionType CP | to buy, or to sell | 看涨或看跌
optionExerciseType E | on the last day | 欧式（到期行权）
optionExerciseType B | on certain days | 百慕大式（特定日行权）
optionExerciseType A | on any day | 美式（随时行权）
creditEventTypeCovered DL | delay | 延迟支付
creditEventTypeCovered DQ | arrears | 逾期
creditEventTypeCovered DF | default | 违约
guaranteedExposure NI | principal and interest | 本金加利息
guaranteedExposure MV | market value | 市场价值
guaranteedExposure NO | principal | 本金
contractPerformance DL | delayed | 延迟
contractPerformance DQ | in arrears | 逾期
contractPerformance DF | in default | 违约
contractPerformance MA | has matured | 已到期
contractPerformance TE | was ended early | 已终止
""")
CHOICES: Final = {tuple(key.split()): said for key, said in _CHOICES.items()}
"""What the words of a term mean, by its name and the word."""
EVENTS: Final = _said("""
IED | paid out | 放款
FP | fee | 费用
PR | principal | 还本
PI | more paid out | 增加放款
PP | early repayment | 提前还款
IP | interest | 付息
IPFX | fixed interest | 固定利息
IPFL | floating interest | 浮动利息
IPCI | interest added to the principal | 利息转本金
RRF | known rate | 已定利率生效
RR | new rate | 利率重置
PRF | payment set | 还款额确定
DV | dividend | 股息
PRD | bought | 买入
TD | ended early | 提前终止
SC | index | 指数调整
IPCB | base of interest set | 计息本金更新
XD | exercised | 行权
STD | settled | 结算
MD | maturity | 到期
AD | looked at | 观察
""")
ROLES: Final = _said("""
FIL | First leg | 第一腿
SEL | Second leg | 第二腿
UDL | Underlying | 标的
COVE | What is covered | 被保障合约
COVI | What covers it | 担保物
""")
